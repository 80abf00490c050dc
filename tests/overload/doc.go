// Package overload tests that clients add little load to a saturated server, and that
// they recover when it does.
package overload
