package interop

import (
	"fmt"
	"sync"
	"testing"
)

// Goroutines and Java threads contend for one fenced lock, and each holder records its
// token. The tokens strictly increase, even if the stored token is deleted: holdfast then
// derives one from the server's clock, and Redisson increments that.
func TestFencingTokensIncreaseAcrossBothSides(t *testing.T) {
	const workers, turns = 4, 25 // on each side
	for _, d := range deployments {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			f := newFixture(t, d, fencedKind, "fenced")
			goSide, javaSide := f.clients(false, settings{})
			tokenLog := "tokens:{" + f.name + "}"
			var all sync.WaitGroup
			for i := range workers {
				for _, p := range []client{goSide, javaSide} {
					h := f.newHandle(p)
					all.Go(func() {
						for turn := range turns {
							h.do(call{op: "lock", lock: f.spec})
							token := h.do(call{op: "token", lock: f.spec})
							if token.err != nil || token.number < 1 {
								t.Errorf("%s: token: got %d, %v, want a positive one", h.side, token.number, token.err)
							}
							if err := d.admin.RPush(t.Context(), tokenLog, fmt.Sprint(token.number, " ", h.side)).Err(); err != nil {
								t.Error(err)
							}
							if i == 0 && turn%10 == 9 && h.side == "Go" { // Go must acquire next, or Java would restart at 1
								d.admin.Del(t.Context(), prefixedName("redisson_lock_token", f.name))
								reentry := h.do(call{op: "lock", lock: f.spec}) // the reentry finds no token
								if reentry.err != nil {
									t.Error(reentry.err)
								}
								h.do(call{op: "unlock", lock: f.spec})
							}
							h.do(call{op: "unlock", lock: f.spec})
						}
					})
				}
			}
			all.Wait()
			tokens, err := d.admin.LRange(t.Context(), tokenLog, 0, -1).Result()
			if err != nil || len(tokens) != 2*workers*turns {
				t.Fatalf("got %d tokens, %v, want %d", len(tokens), err, 2*workers*turns)
			}
			last := int64(0)
			for i, text := range tokens {
				var token int64
				var side string
				if _, err := fmt.Sscan(text, &token, &side); err != nil || token <= last {
					t.Fatalf("token %d (%s): got %d, %v, want more than %d", i+1, side, token, err, last)
				}
				last = token
			}
			if kept, err := d.admin.Get(t.Context(), prefixedName("redisson_lock_token", f.name)).Int64(); kept < last || err != nil {
				t.Errorf("the last token in Redis: got %d, %v, want at least %d", kept, err, last)
			}
		})
	}
}
