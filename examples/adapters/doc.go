// Package adapters implements the lock interfaces of other libraries with holdfast. Copy
// the adapter that you need.
package adapters
