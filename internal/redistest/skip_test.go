package redistest

import "testing"

func TestASkipInVirtualTimeSkipsTheTest(t *testing.T) {
	for name, c := range map[string]struct {
		test func(t *testing.T)
		want bool
	}{
		"in the test":  {func(t *testing.T) { t.Skip("on purpose") }, true},
		"in a cleanup": {func(t *testing.T) { t.Cleanup(func() { t.Skip("on purpose") }) }, true},
		"no skip":      {func(*testing.T) {}, false},
	} {
		var subtest *testing.T
		t.Run(name, func(t *testing.T) {
			subtest = t
			Virtual(t, c.test)
		})
		if got := subtest.Skipped(); got != c.want {
			t.Errorf("%s: got Skipped() = %v, want %v", name, got, c.want)
		}
	}
}
