// Package groups has the helpers that the tests of multi locks and quorum locks share.
package groups
