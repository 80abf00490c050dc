package main

import (
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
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

// insteadOfNegative returns what to write instead of -1, which selects the watchdog or
// means "no limit" in Redisson.
func insteadOfNegative(f *pflag.Flag) string {
	switch f.Name {
	case "lease":
		return "omit --lease: it is always renewed while the job runs, as by Redisson's watchdog"
	case "wait":
		return "omit --wait to wait without a limit, or use --wait 0 to try once"
	case "timeout":
		return "omit --timeout for no limit"
	}
	return fmt.Sprintf("omit --%s for the default of %s", f.Name, f.DefValue)
}

// warnOfMilliseconds warns of each duration flag that is a multiple of 1000 without a
// unit. Round numbers of seconds, such as 3600 and 86400, rarely are.
func warnOfMilliseconds(cmd *cobra.Command) {
	o := options{stderr: cmd.ErrOrStderr()}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		d, ok := f.Value.(*durationValue)
		if ok && isBareNumber(d.typed) && *d.value > 0 && *d.value%(1000*time.Second) == 0 {
			o.warn("--%s %s is read as seconds (%s); for milliseconds, write %[2]sms or %[4]s; for seconds, write %[2]ss",
				f.Name, d.typed, shortDuration(*d.value), shortDuration(*d.value/1000))
		}
	})
}
