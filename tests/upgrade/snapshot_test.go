package upgrade

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// A snapshot is the content of a server at one instant.
type snapshot struct {
	at time.Time // by the server's clock
	// notes are what the writer knew and the keys do not explain, such as the owner that
	// a call returned.
	notes map[string]string
	keys  []storedKey
}

type storedKey struct {
	kind, name string        // kind is the reply to TYPE
	ttl        time.Duration // 0 if the key does not expire
	elements   []string      // in pairs for a hash or a sorted set
}

// dumpScript returns the server's time, and then each key's type, name, TTL, number of
// elements and elements.
const dumpScript = `
local reads = {string = {'GET'}, hash = {'HGETALL'}, set = {'SMEMBERS'},
  list = {'LRANGE', 0, -1}, zset = {'ZRANGE', 0, -1, 'WITHSCORES'}}
local time, names = redis.call('TIME'), redis.call('KEYS', '*')
local reply = {string.format('%.0f', time[1] * 1000000 + time[2])}
table.sort(names)
for _, name in ipairs(names) do
  local kind = redis.call('TYPE', name).ok
  local elements = redis.call(reads[kind][1], name, unpack(reads[kind], 2))
  if kind == 'string' then elements = {elements} end
  local ttl = string.format('%.0f', math.max(redis.call('PTTL', name), 0))
  for _, word in ipairs({kind, name, ttl, tostring(#elements), unpack(elements)}) do
    table.insert(reply, word)
  end
end
return reply`

// takeSnapshot reads all keys atomically.
func takeSnapshot(ctx context.Context, rdb *redis.Client, notes map[string]string) (snapshot, error) {
	words, err := rdb.Eval(ctx, dumpScript, nil).StringSlice()
	if err != nil {
		return snapshot{}, err
	}
	number := func(word string) int64 {
		n, _ := strconv.ParseInt(word, 10, 64) // the script has formatted it
		return n
	}
	s := snapshot{at: time.UnixMicro(number(words[0])).UTC(), notes: notes}
	for words = words[1:]; len(words) > 0; {
		ttl, end := time.Duration(number(words[2]))*time.Millisecond, 4+number(words[3])
		s.keys = append(s.keys, storedKey{words[0], words[1], ttl, words[4:end]})
		words = words[end:]
	}
	s.notes["replid"], err = replicationID(ctx, rdb)
	return s, err
}

func replicationID(ctx context.Context, rdb *redis.Client) (string, error) {
	info := rdb.InfoMap(ctx, "replication")
	return info.Item("Replication", "master_replid"), info.Err()
}

// restore writes the keys to an empty server whose clock shows s.at. They are unchanged,
// except that the markers get this server's replication ID. Otherwise clients would
// rightly conclude that there was a failover.
func (s snapshot) restore(ctx context.Context, rdb *redis.Client) error {
	id, err := replicationID(ctx, rdb)
	if err != nil {
		return err
	}
	const short = 12 // an epoch marker has only the start of the ID
	ids := strings.NewReplacer(s.notes["replid"], id, s.notes["replid"][:short], id[:short])
	writes := map[string]string{"string": "SET", "hash": "HSET", "set": "SADD", "list": "RPUSH", "zset": "ZADD"}
	pipe := rdb.TxPipeline()
	for _, key := range s.keys {
		var args []string
		for _, element := range key.elements {
			args = append(args, ids.Replace(element))
		}
		if key.kind == "zset" {
			slices.Reverse(args) // ZADD expects each score before its member
		}
		pipe.Eval(ctx, "return redis.call('"+writes[key.kind]+"', KEYS[1], unpack(ARGV))", []string{key.name}, args)
		if key.ttl > 0 {
			pipe.PExpire(ctx, key.name, key.ttl)
		}
	}
	_, err = pipe.Exec(ctx)
	return err
}

// String returns the text that parseSnapshot reads. Each key has a line with its type,
// name and TTL, which is followed by its elements as indented Go strings.
func (s snapshot) String() string {
	var text strings.Builder
	fmt.Fprintf(&text, "time %s\n", s.at.Format(time.RFC3339Nano))
	for _, name := range slices.Sorted(maps.Keys(s.notes)) {
		fmt.Fprintf(&text, "note %s %s\n", name, s.notes[name])
	}
	text.WriteString("\n")
	for _, key := range s.keys {
		fmt.Fprintln(&text, key.kind, key.name, key.ttl)
		perLine := 1
		if key.kind == "hash" || key.kind == "zset" {
			perLine = 2
		}
		for line := range slices.Chunk(key.elements, perLine) {
			for _, element := range line {
				format := "\t%+q"
				if strings.HasPrefix(element, `[{"`) { // JSON is easier to read without escapes
					format = "\t%#q"
				}
				fmt.Fprintf(&text, format, element)
			}
			text.WriteString("\n")
		}
	}
	return text.String()
}

func parseSnapshot(text string) (snapshot, error) {
	s := snapshot{notes: map[string]string{}}
	for line := range strings.Lines(text) {
		if err := s.parseLine(strings.TrimRight(line, "\r\n")); err != nil {
			return s, fmt.Errorf("line %q: %w", line, err)
		}
	}
	return s, nil
}

func (s *snapshot) parseLine(line string) (err error) {
	switch words := strings.Fields(line); {
	case len(words) == 0 || words[0] == "#":
	case line[0] == '\t' && len(s.keys) > 0:
		key := &s.keys[len(s.keys)-1]
		for quoted := range strings.SplitSeq(line[1:], "\t") {
			element, err := strconv.Unquote(quoted)
			if err != nil {
				return err
			}
			key.elements = append(key.elements, element)
		}
	case words[0] == "time" && len(words) == 2:
		s.at, err = time.Parse(time.RFC3339Nano, words[1])
	case len(words) != 3:
		err = fmt.Errorf("got %d words, want 3", len(words))
	case words[0] == "note":
		s.notes[words[1]] = words[2]
	default:
		key := storedKey{kind: words[0], name: words[1]}
		key.ttl, err = time.ParseDuration(words[2])
		s.keys = append(s.keys, key)
	}
	return err
}

// elements returns the elements of a key, or nil if the snapshot does not have it.
func (s snapshot) elements(name string) []string {
	if i := slices.IndexFunc(s.keys, func(key storedKey) bool { return key.name == name }); i >= 0 {
		return s.keys[i].elements
	}
	return nil
}
