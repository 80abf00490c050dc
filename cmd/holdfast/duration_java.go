package main

import (
	"errors"
	"math/big"
	"regexp"
	"strings"
	"time"
)

// This file handles durations that are copied from Java code or configuration.

var (
	// isoDuration is the syntax of java.time.Duration.parse. Its groups are the sign, the
	// days, hours, minutes and seconds, and the fraction of a second.
	isoDuration = regexp.MustCompile(
		`^([-+]?)P(?:([-+]?\d+)D)?(?:T(?:([-+]?\d+)H)?(?:([-+]?\d+)M)?(?:([-+]?\d+)(?:[.,](\d{0,9}))?S)?)?$`)
	isoPrefix = regexp.MustCompile(`(?i)^\s*[-+]?P`)

	errISOSyntax = errors.New("an ISO-8601 duration is written as PT30S or P1DT2H30M, and has no weeks, months or years")
)

// parseISODuration reads an ISO-8601 duration such as PT30S. Each term may have a sign.
func parseISODuration(text string) (time.Duration, error) {
	text = strings.ToUpper(strings.TrimSpace(text))
	groups := isoDuration.FindStringSubmatch(text)
	if groups == nil || strings.HasSuffix(text, "P") || strings.HasSuffix(text, "T") {
		return 0, errISOSyntax
	}
	nanoseconds := groups[5] + (groups[6] + "000000000")[:9]
	total := new(big.Int)
	for unit, digits := range map[time.Duration]string{
		24 * time.Hour: groups[2], time.Hour: groups[3], time.Minute: groups[4], time.Nanosecond: nanoseconds,
	} {
		if n, ok := new(big.Int).SetString(digits, 10); ok { // else the term is absent
			total.Add(total, n.Mul(n, big.NewInt(int64(unit))))
		}
	}
	if groups[1] == "-" {
		total.Neg(total)
	}
	switch {
	case total.Sign() < 0:
		return 0, errNegative
	case !total.IsInt64():
		return 0, errTooLong
	}
	return time.Duration(total.Int64()), nil
}
