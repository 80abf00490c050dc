// Package configuration tests that invalid options and misuse get a clear error, and that
// Client.Check reports unsafe servers and clients.
package configuration
