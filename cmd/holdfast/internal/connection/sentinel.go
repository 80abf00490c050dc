package connection

import (
	"context"
	"fmt"
	"net/url"
)

// retrySentinelLogin handles a failed connection to a Sentinel URL. go-redis sends the
// URL's user and password only to the sentinels. If authentication fails that way, they
// are tried on the master too, and then on the master alone.
func retrySentinelLogin(ctx context.Context, raw string, failure error) (*Server, error) {
	parsed, err := parseURL(raw)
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
			s, err := probeServer(ctx, u.String(), false)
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
