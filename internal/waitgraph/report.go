package waitgraph

import (
	"context"
	"strconv"
	"strings"
	"time"
)

// A Source reads from Redis. If a method fails for some keys, it returns the other results
// together with the error.
type Source interface {
	// Fields returns the hash fields of each lock, by key.
	Fields(ctx context.Context, keys []string) (map[string][]string, error)
	// Reports returns the reports of those clients that have one, by client ID.
	Reports(ctx context.Context, clients []string) (map[string]Report, error)
	// Carriers returns the reports of the clients of owners. It may omit the calls that
	// carry none of these owners, and then marks the report as Partial.
	Carriers(ctx context.Context, owners []string) (map[string]Report, error)
}

// A Report is what one client has published about its waiting calls.
type Report struct {
	Process string        // describes the client's process
	Seq     int64         // see "Confirmation" in the package comment
	Age     time.Duration // since Redis stored the report
	At      time.Time     // when it was written, by the client's clock
	Calls   []Call
	Partial bool // see Source.Carriers
}

// maxReportAge is the age at which a report is ignored, because its client has stopped or
// cannot reach Redis. Cycles through it could never be confirmed, and would only keep
// other cycles from getting a victim.
const maxReportAge = 5 * time.Second

// A Call is a waiting call as it is stored in the client key.
type Call struct {
	ID      uint64    `json:"id"`    // unique within the client
	Since   time.Time `json:"since"` // by the client's clock
	Needs   []Need    `json:"needs"`
	Holds   []string  `json:"holds"` // the owners that its context carries
	Site    string    `json:"site,omitempty"`
	Detects bool      `json:"detects,omitempty"` // it can be a victim
}

// A Need is a lock that a call must acquire.
type Need struct {
	Key  Key  `json:"lock"`
	Mode Mode `json:"mode,omitempty"`
}

// A Mode is the side of a read/write lock, or "" for other locks.
type Mode string

const (
	Read  Mode = "read"
	Write Mode = "write"
)

// Blockers returns the owners that conflict with n, given the hash fields of its lock.
func (n Need) Blockers(fields []string) (owners []string) {
	readWrite := false
	for _, field := range fields {
		readWrite = readWrite || field == "mode"
	}
	for _, field := range fields {
		shares := n.Mode == Read && readWrite && !strings.HasSuffix(field, ":write")
		if field != "mode" && !shares {
			owners = append(owners, field)
		}
	}
	return owners
}

// ClientOf returns the client ID in an owner.
func ClientOf(owner string) string {
	client, _, _ := strings.Cut(owner, ":")
	return client
}

// A Key is the Redis key of a lock. It is stored with the escapes of a Go string, because
// JSON would replace invalid UTF-8 and thereby name another lock.
type Key string

// MarshalText implements encoding.TextMarshaler.
func (k Key) MarshalText() ([]byte, error) { return []byte(escape(string(k))), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (k *Key) UnmarshalText(text []byte) error {
	key, err := strconv.Unquote(`"` + string(text) + `"`)
	*k = Key(key)
	return err
}

// escape returns s as the inside of a Go string literal.
func escape(s string) string {
	quoted := strconv.Quote(s)
	return quoted[1 : len(quoted)-1]
}
