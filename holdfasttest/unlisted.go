package holdfasttest

import (
	"bufio"
	"bytes"
	"fmt"
	"maps"

	miniserver "github.com/alicebob/miniredis/v2/server"

	"github.com/holdfast-go/holdfast/internal/keys"
)

// addUnlisted turns n free permits of a PermitSemaphore into held ones, or the reverse if
// n is negative. The caller must have the server's turn.
//
// Redis lists the ID of each held permit in a sorted set, which miniredis sorts for every
// range query. With a million IDs, each acquire would take seconds. No client needs the
// IDs of the permits that Busy holds, so only their number is kept. The scripts count
// held permits with ZCARD, whose reply includes that number.
func (s *server) addUnlisted(key string, n int) error {
	if _, err := s.mini.Incr(key, -n); err != nil {
		return err
	}
	// The hook gets its own copy, because it runs on the goroutines of miniredis.
	s.unlisted[keys.PermitTimeouts(key)] += n
	unlisted, commands := maps.Clone(s.unlisted), s.mini.Server()
	commands.SetPreHook(func(peer *miniserver.Peer, command string, args ...string) (handled bool) {
		if command != "ZCARD" || len(args) != 1 || unlisted[args[0]] == 0 {
			return false
		}
		peer.WriteInt(countListed(commands, peer, args[0]) + unlisted[args[0]])
		return true
	})
	return nil
}

// countListed returns the size of a sorted set. It runs a command in the context of peer,
// because the methods of miniredis would wait for the script that peer is running.
func countListed(commands *miniserver.Server, peer *miniserver.Peer, key string) (n int) {
	var reply bytes.Buffer
	nested := miniserver.NewPeer(bufio.NewWriter(&reply))
	nested.Ctx = peer.Ctx
	commands.Dispatch(nested, []string{"ZCOUNT", key, "-inf", "+inf"})
	nested.Flush()
	_, _ = fmt.Fscanf(&reply, ":%d", &n)
	return n
}
