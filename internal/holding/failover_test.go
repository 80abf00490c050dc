package holding

import (
	"strconv"
	"strings"
	"testing"
	"time"
	"unsafe"
)

// The log overflows with many short keys or with a few huge ones. It stays within two
// batches of maxLogSize, keeps at least wantKept releases including the newest, and is
// empty after ForgetBefore. pastReleaseSize must not understate the size of an entry.
func TestTheReleaseLogKeepsTheNewestReleasesWithinItsLimit(t *testing.T) {
	if got := unsafe.Sizeof(pastRelease{}); got > pastReleaseSize {
		t.Errorf("size of a pastRelease: got %d, want at most %d", got, pastReleaseSize)
	}
	for _, c := range []struct{ releases, keyLength, wantKept int }{{700_000, 20, 57_000}, {100, 1 << 20, 6}} {
		client := Client{releases: releaseLog{open: map[string]*releaseBatch{}}}
		log, key, id := &client.releases, strings.Repeat("k", c.keyLength), ""
		for i := range c.releases {
			id = "123e4567-e89b-12d3-a456-426614174000:" + strconv.FormatInt(1e15+int64(i), 10)
			log.add("", pastRelease{key: key, id: id})
		}
		kept, batches := 0, log.of("")
		for _, b := range batches {
			kept += len(b)
		}
		if limit := maxLogSize + 2*(maxBatchSize+c.keyLength); kept < c.wantKept || log.size > limit {
			t.Errorf("got %d releases in %d bytes, want at least %d in at most %d", kept, log.size, c.wantKept, limit)
		}
		if newest := batches[len(batches)-1]; newest[len(newest)-1].id != id {
			t.Errorf("newest release: got %s, want %s", newest[len(newest)-1].id, id)
		}
		client.ForgetBefore(time.Now().Add(time.Second))
		if log.size != 0 || len(log.batches) != 0 || len(log.open) != 0 {
			t.Errorf("after the window: got %d bytes in %d batches, want none", log.size, len(log.batches))
		}
	}
}
