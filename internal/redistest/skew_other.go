//go:build !linux

package redistest

import "testing"

func preloadSkew(t testing.TB, _ string) string {
	t.Helper()
	SkipMissing(t, "Linux, to control the server's clock")
	return ""
}
