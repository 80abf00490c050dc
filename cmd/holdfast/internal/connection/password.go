package connection

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"regexp"
	"strings"
)

// passwordVariable holds a password for URLs that have none, as it does for redis-cli.
const passwordVariable = "REDISCLI_AUTH"

// authFailure matches by text, because go-redis joins the errors of all sentinels.
var authFailure = regexp.MustCompile(`\b(NOAUTH|WRONGPASS|NOPERM)\b`)

// logIn finds the server with the URL's password, or else with $REDISCLI_AUTH.
//
// The variable may be meant for another server, so it must not break a URL that works
// without it. It is therefore sent only after the server has asked for a password. If the
// URL names a user, it is tried first instead: without a password, go-redis would
// silently act as the default user.
func logIn(ctx context.Context, target Server) (*Server, error) {
	raw := target.URL
	completed := WithEnvPassword(raw)
	attempts := []string{raw}
	if completed != raw {
		attempts = []string{raw, completed}
		if user, _ := credentials(raw); user != "" {
			attempts = []string{completed, raw}
		}
	}
	var failure error
	for _, attempt := range attempts {
		target.URL = attempt
		s, err := findServer(ctx, target)
		switch {
		case err == nil:
			s.UsesEnvPassword = attempt != raw
			return s, nil
		case IsTemporary(err) || attempt == raw && !authFailure.MatchString(err.Error()):
			return nil, err
		case attempt == completed:
			failure = err
		}
	}
	switch _, hasPassword := credentials(raw); {
	case completed != raw:
		return nil, fmt.Errorf("%w (the password is from %s; a password in the URL takes precedence)", failure, passwordVariable)
	case !hasPassword:
		return nil, fmt.Errorf("%w (to give a password, set %s or use redis://user:password@host)", failure, passwordVariable)
	}
	return nil, fmt.Errorf("%w (check the user and password in the URL)", failure)
}

// credentials returns the URL's user as it is written, and whether it has a password.
func credentials(raw string) (user string, hasPassword bool) {
	_, rest, _ := strings.Cut(withScheme(raw), "://")
	before, _, after := splitHosts(rest)
	user, password, _ := strings.Cut(strings.TrimSuffix(before, "@"), ":")
	return user, password != "" || hasParameter(after, "password")
}

// WithEnvPassword adds $REDISCLI_AUTH, if it is set, to a URL that has no password.
func WithEnvPassword(raw string) string {
	user, hasPassword := credentials(raw)
	password := os.Getenv(passwordVariable)
	if hasPassword || password == "" {
		return raw
	}
	scheme, rest, _ := strings.Cut(withScheme(raw), "://")
	_, hosts, after := splitHosts(rest)
	// Unlike url.UserPassword, this also escapes "&" and "=", which hasParameter looks for.
	escaped := strings.ReplaceAll(url.QueryEscape(password), "+", "%20")
	return scheme + "://" + user + ":" + escaped + "@" + hosts + after
}
