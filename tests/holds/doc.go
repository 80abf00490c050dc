// Package holds tests that a hold is renewed for as long as it should be and no longer,
// that its loss is reported in time, and that Do, Lead, transfers and fencing tokens keep
// their promises.
package holds
