package holding

import "testing"

func TestPermitsOfFollowsTheOwnersOfAKey(t *testing.T) {
	var c Client
	c.holders.byKey = map[string]keyHolders{}
	add := func(key string, permits int) *Owner {
		o := &Owner{Resource: &Resource{Key: key, Weight: permits}}
		c.holders.add(o)
		return o
	}
	wantPermits := func(want int) {
		t.Helper()
		if got := c.PermitsOf("pool"); got != want {
			t.Errorf("got %d permits, want %d", got, want)
		}
	}
	first, second := add("pool", 2), add("pool", 3)
	add("other", 7)
	wantPermits(5)
	c.holders.remove(first)
	wantPermits(3)
	c.holders.remove(second)
	wantPermits(0)
}
