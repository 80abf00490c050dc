package connection

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"sync"

	"github.com/redis/go-redis/v9"
)

// errUnknownMaster is temporary, because the sentinels may still be starting.
var errUnknownMaster = errors.New("no reachable sentinel knows the master")

// explainUnknownMaster replaces the error of a probe if it is a nil reply, which only a
// sentinel sends. go-redis calls such a sentinel unreachable.
func explainUnknownMaster(raw string, err error) error {
	if !isSentinel(raw) || !errors.Is(err, redis.Nil) {
		return err
	}
	parsed, _ := parseURL(raw) // Dial has checked it
	u, _ := url.Parse(parsed)
	return fmt.Errorf("%w %q; check master_name in the URL", errUnknownMaster, u.Query().Get("master_name"))
}

// IsSentinel reports whether the URL points to sentinels.
func (s *Server) IsSentinel() bool { return isSentinel(s.URL) }

// ForEachSentinel calls fn concurrently for the URL's sentinels that passed the probe, with
// the master's name, and waits for the calls. It does nothing for another kind of URL.
func (s *Server) ForEachSentinel(fn func(sentinel *redis.SentinelClient, master string)) {
	parsed, _ := parseURL(s.URL) // the probe has checked it
	o, err := redis.ParseFailoverURL(parsed)
	if err != nil || o.MasterName == "" {
		return
	}
	if s.addrs != nil {
		o.SentinelAddrs = s.addrs
	}
	var wg sync.WaitGroup
	for _, addr := range o.SentinelAddrs {
		wg.Go(func() {
			sentinel := redis.NewSentinelClient(&redis.Options{
				Addr: addr, Username: o.SentinelUsername, Password: o.SentinelPassword,
				TLSConfig: o.TLSConfig, DisableIdentity: true, MaxRetries: -1, DialerRetries: 1,
			})
			defer sentinel.Close()
			fn(sentinel, o.MasterName)
		})
	}
	wg.Wait()
}

// retrySentinelLogin handles a failed connection to a Sentinel URL. go-redis sends the
// URL's user and password only to the sentinels. If authentication fails that way, they
// are tried on the master too, and then on the master alone.
func retrySentinelLogin(ctx context.Context, target Server, failure error) (*Server, error) {
	parsed, err := parseURL(target.URL)
	if err != nil || !authFailure.MatchString(failure.Error()) {
		return nil, failure
	}
	u, _ := url.Parse(parsed) // parseURL has checked it
	query := u.Query()
	if password, ok := u.User.Password(); ok && !query.Has("password") {
		query.Set("password", password)
		if !query.Has("username") {
			query.Set("username", u.User.Username())
		}
		u.RawQuery = query.Encode()
		for _, u.User = range []*url.Userinfo{u.User, nil} {
			s, err := probeServer(ctx, Server{URL: u.String(), addrs: target.addrs})
			if err == nil {
				s.NeedsProbe = true
				return s, nil
			} else if !authFailure.MatchString(err.Error()) {
				return nil, err
			}
		}
	}
	return nil, fmt.Errorf("%w (if the master has its own credentials, add &username=USER&password=PASSWORD to the URL)", failure)
}
