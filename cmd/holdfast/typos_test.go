//go:build unix

package main

import (
	"strings"
	"testing"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/faultproxy"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// splitAtSpaces splits a command line only at ASCII spaces, as a shell does. It reads "_"
// as a quoted space.
func splitAtSpaces(line string) (args []string) {
	for word := range strings.SplitSeq(line, " ") {
		args = append(args, strings.ReplaceAll(word, "_", " "))
	}
	return args
}

// Each mistake, such as a duration in several words or a typographic dash, is a usage
// error with advice. No command reaches Redis, and no password is printed.
func TestTyposAreRefusedBeforeConnecting(t *testing.T) {
	t.Parallel()
	proxy := faultproxy.New(t, redistest.Start(t).Addr(), 1)
	proxy.Decide(func(c faultproxy.Command) faultproxy.Decision {
		t.Errorf("got the command %s, want none", c.Name)
		return faultproxy.Pass
	})
	for line, message := range map[string]string{
		"run a -n --at-least 5 minutes -- true":              "write --at-least 5m\n",
		"run a --at-least=5 minutes -- true":                 "write --at-least 5m\n",
		"run --wait 5 Min a -- true":                         "write --wait 5m\n",
		"run --wait 5 minutes -- true":                       "write --wait 5m\n",
		"run a --lease 1 hour 30 minutes b -- true":          "write --lease 1h30m\n",
		"run a --lease 1 hour, 30 minutes and 5 s -- true":   "write --lease 1h30m5s\n",
		"run --grace 1h 30m a -- true":                       "write --grace 1h30m\n",
		"run a --timeout 1.5 h -- true":                      "write --timeout 1h30m\n",
		"run a --recovery-delay 1_hour 30 minutes -- true":   "write --recovery-delay 1h30m\n",
		"run a --wait 5 mintues -- true":                     "write --wait 5m\n",
		"run --wait 5 secnds a -- true":                      "write --wait 5s\n",
		"run a --wait 1 month -- true":                       "such as 5s",
		"run a --wait 1 hour 30 -- true":                     "such as 5s",
		"run a --wait 1h 30 -- true":                         "such as 5s",
		"run a --wait 30s seconds -- true":                   "such as 5s",
		"unlock -y --timeout 5 seconds":                      "write --timeout 5s\n",
		"unlock a -y --timeout 5 seconds":                    "write --timeout 5s\n",
		"wait a --timeout 2 days":                            "write --timeout 48h\n",
		"show a --timeout 500 ms":                            "write --timeout 500ms\n",
		"ls --timeout 5 s":                                   "write --timeout 5s\n",
		"top --timeout 5 s":                                  "write --timeout 5s\n",
		"deadlocks --timeout 5 sec":                          "write --timeout 5s\n",
		"check --recovery-delay 30 seconds":                  "write --recovery-delay 30s\n",
		"run a --no-wait true -- true":                       "write --no-wait\n",
		"run -n False a -- true":                             "write --no-wait=false\n",
		"run --cluster no a -- true":                         "write --cluster=false\n",
		"run a --no-wait 1 -- true":                          "write --no-wait\n",
		"run a -n 5m -- true":                                "--no-wait takes no value",
		"run a --no-wait = true -- true":                     `around "="`,
		"run a --prefix = shop: -- true":                     `around "="`,
		"unlock --whoever --yes false":                       "write --yes=false\n",
		"run a --redis " + proxy.Addr() + ", b:1 -- true":    "without spaces",
		"run a --redis " + proxy.Addr() + " 3 -- true":       "host:port/database",
		"run a –n -- true":                                   "write -n\n",
		"run a —no-wait -- true":                             "write --no-wait\n",
		"run a −−wait=5 -- true":                             "write --wait\n",
		"run a –nowait -- true":                              "write --no-wait\n",
		"run a -–wait 5 -- true":                             "did you mean --wait?",
		"run a — true":                                       "write --\n",
		"run a \u200b--no-wait -- true":                      "write --no-wait\n",
		"run a _--no-wait -- true":                           "write --no-wait\n",
		"run a\u00a0--no-wait -- true":                       "not an ordinary space",
		"ls –password=secret":                                "ASCII hyphen",
		"ls –json":                                           "write --json\n",
		"run a no-wait -- true":                              "write --no-wait\n",
		"run a wait=5m -- true":                              "write --wait\n",
		"run a lease 5m -- true":                             "write --lease\n",
		"run a - n -- true":                                  "stray",
		"run a _ -n -- true":                                 "stray",
		`run a \ -n -- true`:                                 "stray",
		"run a, b -- true":                                   "not commas",
		"run a redis://:secret@" + proxy.Addr() + " -- true": "--redis",
		"ls redis://:secret@" + proxy.Addr():                 "--redis",
	} {
		status, _, stderr := runCLI(t, proxy.Addr(), splitAtSpaces(line)...)
		want(t, line, status, cli.ExitUsage, stderr, message)
		if strings.Contains(stderr, "secret") {
			t.Errorf("%s: got the password in %q", line, stderr)
		}
	}
}

// The typo checks must not reject lock names that users may really have. The command's
// own arguments are not checked. A name that looks like a mistyped flag works with
// --escaped, as the error advises, and quotes or a byte order mark cause only a warning.
func TestNamesThatResembleTyposStayUsable(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	for line, names := range map[string]string{
		"minutes a --at-least 0":     "minutes a",
		"true -n":                    "true",
		"a --wait 5 b":               "a b",
		"--wait 5 d":                 "d",
		"--wait 5 tours records":     "tours records",
		"--wait 5s day night":        "day night",
		"--wait 5s 42 43":            "42 43",
		"--wait 5s 30m":              "30m",
		"-n 1 2":                     "1 2",
		"-n on":                      "on",
		"b lease wait":               "b lease wait",
		"redis://cache":              "redis://cache",
		"backup.sh_--wait":           "backup.sh --wait",
		"—draft":                     "—draft",
		`b --escaped \u2013n \x2d,c`: `b \u2013n \x2d,c`,
	} {
		args := append(splitAtSpaces("run "+line), "--", "sh", "-c", `printf %s "$HOLDFAST_LOCK"`, "--wait", "5", "minutes", "–n")
		if status, out, stderr := runCLI(t, s.Addr(), args...); status != cli.ExitOK || out != names {
			t.Errorf("run %s: got %d, %q, %q, want the names %q", line, status, out, stderr, names)
		}
	}
	status, out, _ := runCLI(t, s.Addr(), "show", "--timeout", "30", "--", "minutes", "–json")
	want(t, "names after --", status, cli.ExitFree, out, "minutes  free", "–json  free")
	status, _, stderr := runCLI(t, s.Addr(), "run", "b", "–n", "--", "true")
	want(t, "the advice for a real name", status, cli.ExitUsage, stderr, `--escaped`, `\u2013`)
	for name, warning := range map[string]string{
		"“b”": "quotation mark", `"b"`: "quotation mark", "'b'": "quotation mark", "\ufeffb": "byte order mark",
	} {
		status, _, stderr = runCLI(t, s.Addr(), "run", name, "--", "true")
		want(t, "the name "+name, status, cli.ExitOK, stderr, warning)
	}
}

// The usage error suggests the flag that was probably meant, if the command has it, or
// REDISCLI_AUTH for a password. It omits the password and escapes control characters.
func TestUnknownFlagsGetASuggestion(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	for line, message := range map[string]string{
		"run a -w 5 -- true":       "unknown flag: -w; did you mean --wait?",
		"run a -nw5 -- true":       "unknown flag: -w; did you mean --wait?",
		"show a -w 5":              "did you mean --timeout?",
		"run a --nowait -- true":   "unknown flag: --nowait; did you mean --no-wait?",
		"run a -no-wait -- true":   "unknown flag: -no-wait; did you mean --no-wait?",
		"run a --nonblock -- true": "did you mean --no-wait?",
		"run a --ttl=5 -- true":    "did you mean --lease?",
		"run a --laese 5 -- true":  "did you mean --lease?",
		"run a --perm 5 -- true":   "did you mean --permits?",
		"run a --min-hold 5":       "did you mean --at-least?",
		"ls -u x":                  "did you mean --redis?",
		"ls --addr x":              "did you mean --redis?",
		"ls --HOST x":              "did you mean --redis?",
		"demo --url x":             "did you mean --redis?",
		"ls -asecret":              "REDISCLI_AUTH",
		"ls --password=secret":     "REDISCLI_AUTH",
		"ls --ttl 5":               "unknown flag: --ttl\n",
		"ls --\x1b[2J":             `unknown flag: --\x1b[2J`,
	} {
		status, _, stderr := runCLI(t, s.Addr(), splitAtSpaces(line)...)
		want(t, line, status, cli.ExitUsage, stderr, message)
		if strings.Contains(stderr, "secret") {
			t.Errorf("%s: got the password in %q", line, stderr)
		}
	}
}
