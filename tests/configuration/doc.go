// Package configuration tests that lock options take effect, that invalid options, misuse
// and failed acquires get a clear error, and that Client.Check reports unsafe servers and
// clients.
package configuration
