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
	set.StringVar(&f.URL, "redis", "", urlUsage)
	set.BoolVar(&f.Cluster, "cluster", false, "connect to a Redis Cluster without auto-detection")
}

// URLOrDefault returns --redis, $REDIS_URL or localhost. An empty variable is an error:
// it is usually a missing secret, and a lock on localhost would exclude no other machine.
func (f Flags) URLOrDefault() (string, error) {
	env, set := os.LookupEnv("REDIS_URL")
	if f.URL == "" && set && strings.TrimSpace(env) == "" {
		return "", errors.New("REDIS_URL is empty; set it, unset it to use localhost, or use --redis")
	}
	return strings.TrimSpace(cmp.Or(f.URL, env, "redis://localhost:6379")), nil
}
