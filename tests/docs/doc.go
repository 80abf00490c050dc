// Package docs tests that the documentation's code compiles, its links resolve, and its
// commands and messages match the library.
package docs
