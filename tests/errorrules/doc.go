// Package errorrules tests that every public call handles every class of failure by the
// same rules: whether it retries, which sentinels its error matches, and what advice the
// error gives. calls_test.go has the rows of that table, and rules_test.go the columns.
// corrupt_replies_test.go runs the same rows to show that no reply causes a panic.
package errorrules
