package connection

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"
)

var (
	errNoHost    = errors.New("it needs a host, as in localhost:6379/0")
	errMalformed = errors.New("expected the form redis://user:password@host:port/0")
)

// withScheme returns an address with a scheme that go-redis knows. The default is redis,
// or unix for an absolute path.
func withScheme(raw string) string {
	raw = strings.TrimSpace(raw) // a mounted secret ends with a newline
	if scheme, rest, ok := strings.Cut(raw, "://"); ok {
		return strings.Replace(strings.ToLower(trimCommas(scheme)), "valkey", "redis", 1) + "://" + rest
	}
	if strings.HasPrefix(raw, "/") {
		return "unix://" + raw
	}
	return "redis://" + raw
}

// parseURL rewrites a URL for go-redis: further hosts (a:7000,b:7000) become addr
// parameters, and a database other than 0 becomes the db parameter. It refuses what
// go-redis would misread. Its errors do not quote the URL, which may contain a password.
func parseURL(raw string) (string, error) {
	if raw = strings.TrimSpace(raw); raw == "" {
		return "", errors.New("it is empty")
	}
	if isNumber(strings.TrimPrefix(raw, "/")) {
		return "", errNoHost
	}
	scheme, rest, _ := strings.Cut(withScheme(raw), "://")
	before, hosts, after := splitHosts(rest)
	switch {
	case scheme != "redis" && scheme != "rediss" && scheme != "unix": // "redis:://" would mean localhost
		return "", errors.New("its scheme must be redis://, rediss://, valkey://, valkeys:// or unix://")
	case strings.ContainsAny(before, "/?#"):
		return "", errors.New(`a "/", "?", "#" or "@" in a user name or password must be written as %2F, %3F, %23 or %40`)
	case hasStrayPassword(rest):
		return "", errors.New("its password is misplaced; write redis://user:password@host:port/0")
	}
	first, others := hosts, listHosts(hosts)
	if len(others) > 0 {
		first, others = others[0], others[1:]
	} else if strings.Contains(hosts, ",") {
		return "", errors.New("it has commas but no host")
	}
	u, err := url.Parse(scheme + "://" + before + first + after)
	if err != nil {
		return "", errMalformed
	}
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return "", errors.New(`its parameters must be percent-encoded and separated by "&"`)
	}
	for i, addr := range query["addr"] {
		query["addr"][i] = trimCommas(addr)
	}
	query["addr"] = append(query["addr"], others...)
	if err := checkAddress(u, query); err != nil {
		return "", err
	}
	if err := normalizeDatabase(u, query); err != nil {
		return "", err
	}
	u.RawQuery = query.Encode()
	return u.String(), nil
}

// trimCommas removes the commas and spaces that remain around an item copied from a list.
func trimCommas(text string) string { return strings.Trim(text, ", \t\r\n") }

// listHosts splits the hosts of a URL at commas, and omits spaces and empty items.
func listHosts(hosts string) (list []string) {
	for host := range strings.SplitSeq(hosts, ",") {
		if host = strings.TrimSpace(host); host != "" {
			list = append(list, host)
		}
	}
	return list
}

func isNumber(text string) bool { return text != "" && strings.Trim(text, "0123456789") == "" }

var addressPattern = regexp.MustCompile(`^(?:\[[^]]+]|[^\s:=&;]+)(?::(\d*))?$`)

// isAddress reports whether text is a host with an optional port.
func isAddress(text string) bool {
	parts := addressPattern.FindStringSubmatch(text)
	if parts == nil { // go-redis also accepts an IPv6 address and a port without brackets
		colon := strings.LastIndexByte(text, ':')
		return colon > 0 && net.ParseIP(text[:colon]) != nil && isNumber(text[colon+1:])
	}
	_, err := strconv.ParseUint("0"+parts[1], 10, 16)
	return err == nil
}

// checkAddress refuses parts of a URL that go-redis would drop or replace by a default.
func checkAddress(u *url.URL, query url.Values) error {
	for _, addr := range query["addr"] {
		if host, port, _ := net.SplitHostPort(addr); host == "" || port == "" || !isAddress(addr) {
			return errors.New("each additional host must be written as host:port")
		}
	}
	masters := query["master_name"]
	switch {
	case strings.HasSuffix(u.Host, ":"):
		return errors.New("its port is empty")
	case u.Scheme != "unix" && (u.Hostname() == "" || isNumber(u.Hostname())):
		// The host is usually an unset variable. go-redis would use localhost, as the resolver
		// does for "0", and a lock there would exclude no other machine.
		return errNoHost
	case u.Scheme != "unix" && !isAddress(u.Host):
		return errMalformed
	case u.Scheme == "unix" && u.Host != "" && u.Host != "localhost":
		return errors.New("a socket needs an absolute path, as in unix:///run/redis.sock")
	case strings.ContainsAny(u.Fragment, "/=") || isNumber(u.Fragment):
		return errors.New(`everything after "#" would be ignored; remove it or write it as %23`)
	case slices.ContainsFunc(masters, func(name string) bool { return name == "" || name != masters[0] }):
		return errors.New("master_name must name exactly one master")
	}
	return nil
}

// normalizeDatabase leaves the database in at most one db parameter. go-redis would use
// database 0 for a negative or empty number, and the last of several.
func normalizeDatabase(u *url.URL, query url.Values) error {
	given := query["db"]
	if u.Path != "" && u.Scheme != "unix" {
		if path := strings.Trim(trimCommas(u.Path), "/"); path != "" {
			given = append(given, path)
		}
		u.Path = "/"
	}
	db := 0
	for i, text := range given {
		n, err := strconv.Atoi(trimCommas(text))
		if err != nil || n < 0 {
			return errors.New("its database must be a number, 0 or greater")
		}
		if i > 0 && n != db {
			return fmt.Errorf("it names two databases, %d and %d", n, db)
		}
		db = n
	}
	query.Del("db")
	if db != 0 {
		query.Set("db", strconv.Itoa(db))
	}
	return nil
}

// hasParameter reports whether a URL has a query parameter.
func hasParameter(raw, name string) bool {
	return strings.Contains(raw, "?"+name+"=") || strings.Contains(raw, "&"+name+"=")
}

// splitHosts cuts what follows the scheme into the part up to the last "@", the hosts,
// and the rest.
func splitHosts(rest string) (before, hosts, after string) {
	at := strings.LastIndexByte(rest, '@') + 1
	before, hosts = rest[:at], rest[at:]
	if end := strings.IndexAny(hosts, "/?#"); end >= 0 {
		hosts, after = hosts[:end], hosts[end:]
	}
	return before, hosts, after
}

// isCluster reports whether the URL alone implies a cluster: it has several hosts that
// are not sentinels, or a parameter such as max_redirects.
func isCluster(raw string) bool {
	return !isSentinel(raw) && (hasSeveralHosts(raw) || hasClusterParameter(raw))
}

// hasClusterParameter reports whether only go-redis's cluster client accepts the URL.
func hasClusterParameter(raw string) bool {
	parsed, err := parseURL(raw)
	if err != nil {
		return false
	}
	_, serverErr := redis.ParseURL(parsed)
	_, clusterErr := redis.ParseClusterURL(parsed)
	return serverErr != nil && clusterErr == nil
}

// hasSeveralHosts reports whether the URL has a host list or an addr parameter.
func hasSeveralHosts(raw string) bool {
	_, rest, _ := strings.Cut(withScheme(raw), "://")
	_, hosts, after := splitHosts(rest)
	return len(listHosts(hosts)) > 1 || hasParameter(after, "addr")
}

// hasHostComma reports whether the hosts of a URL contain a comma, even a stray one.
func hasHostComma(raw string) bool {
	_, rest, _ := strings.Cut(withScheme(raw), "://")
	_, hosts, _ := splitHosts(rest)
	return strings.Contains(hosts, ",")
}

// isSentinel reports whether the URL points to sentinels, which a master_name indicates.
func isSentinel(raw string) bool { return hasParameter(raw, "master_name") }

// FirstDuplicate returns the first URL that has the same address and database as an
// earlier one, or "". A quorum lock would wait for itself on that server.
func FirstDuplicate(urls []string) string {
	seen := map[string]bool{}
	for _, url := range urls {
		server := url
		if parsed, err := parseURL(url); err == nil {
			if options, err := redis.ParseURL(parsed); err == nil { // fails for Sentinel and cluster URLs
				server = fmt.Sprint(options.Addr, "/", options.DB)
			}
		}
		if seen[server] {
			return url
		}
		seen[server] = true
	}
	return ""
}
