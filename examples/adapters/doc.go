// Package adapters implements the lock interfaces of other libraries with holdfast. Copy
// the adapter that you need. The subdirectories have the recipes that use database/sql.
package adapters
