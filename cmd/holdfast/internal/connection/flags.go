package connection

import (
	"cmp"
	"errors"
	"os"
	"strings"

	"github.com/spf13/pflag"
)

// Flags are the values of --redis and --cluster.
type Flags struct {
	URL     string
	Cluster bool
}

// Register defines both flags. urlUsage is the help for --redis, whose default depends
// on the command.
func (f *Flags) Register(set *pflag.FlagSet, urlUsage string) {
	set.Var(&urlValue{url: &f.URL}, "redis", urlUsage)
	set.BoolVar(&f.Cluster, "cluster", false, "connect to a Redis Cluster without auto-detection")
}

// A urlValue is a string flag that records whether it has replaced a different value.
type urlValue struct {
	url      *string
	replaced bool
}

func (v *urlValue) Type() string   { return "string" }
func (v *urlValue) String() string { return *v.url }

func (v *urlValue) Set(url string) error {
	v.replaced = v.replaced || *v.url != "" && *v.url != url
	*v.url = url
	return nil
}

// RepeatedURL returns the last --redis, and whether an earlier one was different.
func RepeatedURL(set *pflag.FlagSet) (last string, repeated bool) {
	if f := set.Lookup("redis"); f != nil {
		return f.Value.String(), f.Value.(*urlValue).replaced
	}
	return "", false
}

// QuorumHint is the advice for a user who passes several independent servers.
const QuorumHint = `for a quorum lock, repeat the command for each server, or use "holdfast run --quorum FILE"`

// URLOrDefault returns --redis, $REDIS_URL or localhost. An empty variable is an error:
// it is usually a missing secret, and a lock on localhost would exclude no other machine.
func (f Flags) URLOrDefault() (string, error) {
	env, set := os.LookupEnv("REDIS_URL")
	if f.URL == "" && set && strings.TrimSpace(env) == "" {
		return "", errors.New("REDIS_URL is empty; set it, unset it to use localhost, or use --redis")
	}
	return strings.TrimSpace(cmp.Or(f.URL, env, "redis://localhost:6379")), nil
}
