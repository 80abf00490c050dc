package main

import (
	"errors"
	"math"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/pflag"
)

// durationFlag defines a flag whose value is read by parseFlagDuration.
func durationFlag(flags *pflag.FlagSet, value *time.Duration, name string, initial time.Duration, usage string) {
	*value = initial
	flags.Var(&durationValue{value: value}, name, usage)
}

type durationValue struct {
	value *time.Duration
	typed string // the argument, without surrounding spaces
}

func (d *durationValue) Type() string   { return "duration" }
func (d *durationValue) String() string { return d.value.String() }

func (d *durationValue) Set(text string) error {
	value, err := parseFlagDuration(text)
	if err == nil {
		*d.value, d.typed = value, strings.TrimSpace(text)
	}
	return err
}

var (
	errNotDuration = errors.New("invalid duration")
	errNegative    = errors.New("negative duration")
	errTooLong     = errors.New("the maximum is about 292 years")
)

// parseFlagDuration reads the value of a duration flag. Only flags accept ISO-8601:
// parseDuration also detects typos among the names, where "p1d" is a valid lock name.
func parseFlagDuration(text string) (time.Duration, error) {
	if isoPrefix.MatchString(text) {
		return parseISODuration(text)
	}
	switch d, ok := parseDuration(text); {
	case ok:
		return d, nil
	case negativeNumber.MatchString(text):
		return 0, errNegative
	case isBareNumber(text) && strings.Count(text, ".") <= 1:
		return 0, errTooLong
	}
	return 0, errNotDuration
}

var (
	durationTerm   = regexp.MustCompile(`^([0-9.]+) *([a-zA-Z]+) *`)
	negativeNumber = regexp.MustCompile(`^\s*[-\x{2212}]\.?[0-9]`)
)

// parseDuration reads a duration that is not negative: Go's syntax, a number of seconds
// as for sleep(1), or terms such as "1d 12h" and "5 minutes".
func parseDuration(text string) (total time.Duration, ok bool) {
	text = strings.TrimSpace(text)
	if strings.Trim(text, "0123456789.") == "" {
		text += "s"
	}
	if d, err := time.ParseDuration(text); err == nil {
		return d, d >= 0
	}
	for text != "" {
		term := durationTerm.FindStringSubmatch(text)
		if term == nil || term[2] == "M" { // months in systemd
			return 0, false
		}
		factor, unit := goUnit(strings.ToLower(term[2]))
		d, err := time.ParseDuration(term[1] + unit)
		if err != nil || d > (math.MaxInt64-total)/factor {
			return 0, false
		}
		total, text = total+d*factor, text[len(term[0]):]
	}
	return total, true
}

// goUnit expresses a unit as a multiple of one that time.ParseDuration knows.
func goUnit(name string) (factor time.Duration, unit string) {
	switch name {
	case "msec", "millisecond", "milliseconds":
		return 1, "ms"
	case "sec", "secs", "second", "seconds":
		return 1, "s"
	case "min", "mins", "minute", "minutes":
		return 1, "m"
	case "hr", "hrs", "hour", "hours":
		return 1, "h"
	case "d", "day", "days":
		return 24, "h"
	case "w", "week", "weeks":
		return 7 * 24, "h"
	}
	return 1, name
}

func isBareNumber(text string) bool {
	text = strings.TrimSpace(text)
	return strings.Trim(text, "0123456789.") == "" && strings.Trim(text, ".") != ""
}

// isUnit reports whether a word is a unit of time, even one that parseDuration refuses.
func isUnit(word string) bool {
	_, ok := parseDuration("1" + strings.ToLower(word))
	return ok && !strings.ContainsAny(word, "0123456789.") && strings.TrimSpace(word) != "" || otherUnit.MatchString(word)
}

var otherUnit = regexp.MustCompile(`(?i)^(msecs|millis|(microsecond|nanosecond|month|year)s?)$`)

// correctUnit returns the unit that word is a misspelling of, or else word.
func correctUnit(word string) string {
	for _, unit := range []string{"milliseconds", "seconds", "second", "minutes", "minute", "hours"} {
		if differByOneTypo(unit, strings.ToLower(word)) {
			return unit
		}
	}
	return word
}

// shortDuration formats d without trailing zero terms: 5m instead of 5m0s.
func shortDuration(d time.Duration) string {
	return zeroTerms.ReplaceAllString(d.String(), "$1$2")
}

var zeroTerms = regexp.MustCompile(`(h)0m0s$|(m)0s$`)
