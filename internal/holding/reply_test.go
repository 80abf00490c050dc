package holding

import (
	"errors"
	"testing"

	"github.com/holdfast-go/holdfast/internal/script"
)

func TestDecodeReleaseDistinguishesEveryReply(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		numbers []int64
		want    ReleaseReply
	}{
		{[]int64{1, 0}, ReleaseReply{Released: true}},
		{[]int64{1, 2}, ReleaseReply{Released: true}},
		{[]int64{1, 0, 1}, ReleaseReply{Released: true, OthersWait: true}},
		{[]int64{1, -1}, ReleaseReply{Released: true, PassedOn: true}},
		{[]int64{-1, 0}, ReleaseReply{}},
		{[]int64{0, 0}, ReleaseReply{}},
	} {
		var reply script.Reply
		for _, n := range c.numbers {
			reply.Values = append(reply.Values, n)
		}
		if got, err := DecodeRelease(reply); got != c.want || err != nil {
			t.Errorf("%v: got %+v, %v, want %+v", c.numbers, got, err, c.want)
		}
	}
}

func TestAReleaseThatCouldNotPublishHasStillReleased(t *testing.T) {
	t.Parallel()
	got, err := DecodeRelease(script.Reply{Values: []any{int64(2), "NOPERM"}})
	if err != nil || !got.Released || got.PublishErr == nil || got.PublishErr.Error() != "NOPERM" {
		t.Errorf("got %+v, %v, want a release with the publish error NOPERM", got, err)
	}
}

func TestAFailedOrMalformedReplyConfirmsNoRelease(t *testing.T) {
	t.Parallel()
	for _, reply := range []script.Reply{{}, {Err: errors.New("timeout")}, {Values: []any{int64(1)}}, {Values: []any{"1", "0"}}} {
		if got, err := DecodeRelease(reply); got.Released || err == nil {
			t.Errorf("%+v: got %+v, %v, want an error", reply, got, err)
		}
	}
}
