// Package serverfaults tests that restarts, clock jumps, error replies and foreign keys
// end a hold or fail a call with a clear error, and never produce two holders.
package serverfaults
