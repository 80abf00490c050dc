package script

import (
	"crypto/sha1"
	_ "embed"
	"encoding/hex"
	"fmt"
	"strings"
)

//go:embed dispatch.lua
var dispatch string

// A Script is one Lua script of a lock type.
//
// The Lua code around the commands takes Redis longer than the commands themselves, so a
// script may have the variants Atomic and Batch, which execute several of its operations
// in one pass. The KEYS of a variant are the keys of all operations in order. Its ARGV is
// the number of operations, followed by the arguments of all operations. It returns:
//
//	{1, n}           if that is the reply to every operation
//	{0, reply, ...}  one reply per operation; in a Batch, a string is an error
//	{i, reply}       only Atomic: operation i failed, and none took effect
//
// The replies of an Atomic variant are the same as those of "all" in dispatch.lua.
type Script struct {
	Name   string // as sent to Redis and shown by MONITOR, such as "rlock.acquire"
	Source string // the contents of the .lua file

	// Rollback reverts the operation within an Atomic operation. It receives the same
	// keys and arguments, and may ignore the trailing ones.
	Rollback *Script
	Atomic   *Script // executes several operations, all or nothing
	Batch    *Script // executes several operations independently

	// Release is set if RESTORE can replace this script when the key does not exist (see
	// restorer). The script's arguments must then be lease, owner and 0. Release frees
	// the lock, given the arguments owner, 0, "" and "".
	Release *Script

	nameArg any // Name, converted once to avoid an allocation per command
}

// New returns a script with the given name and Lua source.
func New(name, source string) *Script { return &Script{Name: name, Source: source, nameArg: name} }

// WithVariants returns a copy of the script with the given Rollback, Atomic and Batch
// variants. Each may be nil.
func (s Script) WithVariants(rollback, atomic, batch *Script) *Script {
	s.Rollback, s.Atomic, s.Batch = rollback, atomic, batch
	return &s
}

// WithRestore returns a copy of the script that RESTORE can replace when the key does not
// exist. See Script.Release.
func (s Script) WithRestore(release *Script) *Script {
	s.Release = release
	return &s
}

// A Program combines all scripts into one Redis script.
type Program struct {
	source string
	sha    any // a string, converted once to avoid an allocation per command
}

// offsetIndexes rewrites a script's KEYS[1] to KEYS[K + 1], and likewise for ARGV, so
// that the script reads its own part of the call's keys and arguments. Copying that part
// into new tables would take Redis longer than most of the script's work.
var offsetIndexes = strings.NewReplacer("KEYS[", "KEYS[K + ", "ARGV[", "ARGV[A + ")

// stripComments removes the comments and the indentation of Lua source. It keeps every line,
// so that the line numbers in errors stay the same. It does not know long brackets, which
// no script uses.
func stripComments(source string) string {
	lines := strings.Split(source, "\n")
	for i, line := range lines {
		lines[i] = strings.TrimSpace(line[:commentStart(line)])
	}
	return strings.Join(lines, "\n")
}

// commentStart returns the index of the "--" that is outside any string, or len(line).
func commentStart(line string) int {
	var quote byte // that began the current string, or 0
	for i := 0; i < len(line); i++ {
		switch c := line[i]; {
		case quote == 0 && strings.HasPrefix(line[i:], "--"):
			return i
		case quote == 0 && (c == '"' || c == '\''):
			quote = c
		case c == '\\':
			i++
		case c == quote:
			quote = 0
		}
	}
	return len(line)
}

// NewProgram combines scripts, whose names must be distinct.
func NewProgram(scripts ...*Script) *Program {
	var b strings.Builder
	b.WriteString("local function run(verb, KEYS, K, ARGV, A)\n")
	for _, s := range scripts {
		// Use a single function, because Redis recreates each function on every call.
		fmt.Fprintf(&b, "if verb == %q then\n%s\nend\n", s.Name, offsetIndexes.Replace(stripComments(s.Source)))
	}
	b.WriteString("end\n" + stripComments(dispatch))
	sum := sha1.Sum([]byte(b.String()))
	return &Program{source: b.String(), sha: hex.EncodeToString(sum[:])}
}
