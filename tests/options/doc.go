// Package options tests that no option is ignored by accident. With each lock type, every
// option has an observable effect, is refused, or is listed in the manual as having none.
package options
