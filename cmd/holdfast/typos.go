package main

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/connection"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
)

// Any text is a valid lock name, so a word that was meant as a flag or as part of a
// flag's value would become a lock. This file rejects such words before a command
// connects. The more a word resembles a real name, the more evidence is required, so that
// "run -n 1 -- job" still locks "1".

// A commandLine is a command's arguments, with the position of each flag.
type commandLine struct {
	cmd    *cobra.Command
	words  []string          // the arguments before "--" that are not flags
	after  int               // the number of names after "--"
	before map[int]givenFlag // the flag directly before a word, by the word's index
}

type givenFlag struct {
	*pflag.Flag
	value string
}

// rejectTypos returns an error if one of the arguments of cmd, which cobra has already
// parsed, is probably not meant as a name.
func rejectTypos(cmd *cobra.Command, args []string) error {
	line := commandLine{cmd: cmd, before: map[int]givenFlag{}}
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.AddFlagSet(cmd.Flags())
	if err := flags.ParseAll(args, func(f *pflag.Flag, value string) error {
		line.before[flags.NArg()] = givenFlag{f, value}
		return nil
	}); err != nil {
		return err
	}
	line.words = flags.Args()
	if n := flags.ArgsLenAtDash(); n >= 0 {
		line.words = line.words[:n]
		if cmd.Name() != "run" {
			line.after = flags.NArg() - n
		}
	}
	for i, word := range line.words {
		if err := line.checkValue(i); err != nil {
			return line.withRemedy(err, word, "put it before all flags")
		}
		if err := line.checkWord(i); err != nil {
			return line.withRemedy(err, word, line.literalSpelling(word))
		}
	}
	return nil
}

// literalSpelling describes how to write a name that checkWord rejects.
func (l commandLine) literalSpelling(word string) string {
	if l.cmd.Name() != "run" {
		return `put it after "--"`
	}
	suspect, _ := utf8.DecodeRuneInString(word)
	if space := pastedSpace.FindStringSubmatch(word); space != nil {
		suspect, _ = utf8.DecodeRuneInString(space[1])
	} else if strings.HasSuffix(word, ",") {
		suspect = ','
	}
	return fmt.Sprintf(`add --escaped, quote the name and write %q as \u%04x`, suspect, suspect)
}

// withRemedy adds how to use a lock that really has this name.
func (l commandLine) withRemedy(err error, word, remedy string) error {
	if !l.takesNames() {
		return err
	}
	return fmt.Errorf("%w\nIf %s really is a lock name, %s", err, quotedWord(word), remedy)
}

// quotedWord quotes an argument, without a password that it may contain.
func quotedWord(word string) string {
	if flag, _, hasValue := strings.Cut(word, "="); hasValue && pastedFlag.MatchString(word) {
		word = flag + "=***"
	} else if strings.Contains(word, "@") || redisURL.MatchString(word) {
		word = connection.Redact(word)
	}
	return inspect.Quoted(word)
}

func (l commandLine) takesNames() bool { return l.cmd.Use != l.cmd.Name() }

// canSpare reports whether the command would still have the name that it needs without n
// of its words.
func (l commandLine) canSpare(n int) bool {
	return len(l.words)+l.after > n || !strings.Contains(l.cmd.Use, " NAME")
}

// checkValue rejects a word that continues the flag before it.
func (l commandLine) checkValue(i int) error {
	f, ok := l.before[i]
	word := l.words[i]
	// Names on both sides of a flag are unusual, so weaker evidence suffices there.
	followsName := i > 0
	_, isNumberOrDuration := parseDuration(word)
	switch {
	case !ok:
	case (f.value == "=" || f.NoOptDefVal != "" && strings.HasPrefix(word, "=")) && l.canSpare(1):
		return fmt.Errorf(`write --%s=VALUE without spaces around "="`, f.Name)
	case isDuration(f.Flag):
		return l.checkDuration(f, i)
	case f.Name == "redis" && (strings.HasSuffix(f.value, ",") || continuesHosts(f.value, word)) && l.canSpare(1):
		return errors.New("write the hosts of --redis without spaces or a trailing comma, as in a:7000,b:7000")
	case f.Name == "redis" && isBareNumber(word) && (followsName || word == "6379" && l.canSpare(1)):
		return fmt.Errorf("%s is not part of --redis; write --redis host:port/database", quotedWord(word))
	case f.Name == "value" && followsName:
		return fmt.Errorf("%s is not part of --value; quote a value that contains spaces", quotedWord(word))
	case f.NoOptDefVal != "":
		lower := strings.ToLower(word)
		on, off := slices.Index(wordsForTrue, lower), slices.Index(wordsForFalse, lower)
		spelling := "--" + f.Name
		if off >= 0 {
			spelling += "=false"
		}
		if rank := max(on, off); rank == 0 || rank > 0 && (followsName || len(word) > 1 && l.canSpare(1)) {
			return fmt.Errorf("%s is not the value of --%s; write %s", quotedWord(word), f.Name, spelling)
		} else if isNumberOrDuration && followsName {
			return fmt.Errorf("--%s takes no value, got %s", f.Name, quotedWord(word))
		}
	}
	return nil
}

// furtherHost matches a comma and what can follow it in a list of hosts: nothing, the
// parameters of a URL, or a host and its port.
var furtherHost = regexp.MustCompile(`^,[,\s]*(?:$|\?\w+=|[^,\s]+(:\d{1,5})(?:$|[,/?\s]))`)

// continuesHosts reports whether word is the rest of the hosts in url, as opposed to a name
// that begins with a comma. The 42 in ",orders:42" is not a plausible port.
func continuesHosts(url, word string) bool {
	if parts := furtherHost.FindStringSubmatch(word); parts != nil {
		if port := parts[1]; port == "" || len(port) > len(":999") || strings.Contains(url+",", port+",") {
			return true
		}
	}
	return strings.HasPrefix(word, ",") && redisURL.MatchString(strings.TrimLeft(word, ", "))
}

var (
	wordsForTrue  = []string{"true", "yes", "on", "y", "1"}
	wordsForFalse = []string{"false", "no", "off", "n", "0"}
)

// checkDuration rejects the rest of a duration that the shell has split into words.
func (l commandLine) checkDuration(f givenFlag, i int) error {
	followsName := i > 0
	typed, corrected := []string{f.value}, []string{f.value}
	for j, word := range l.words[i:] {
		if _, interrupted := l.before[i+j]; interrupted && j > 0 {
			break
		}
		term := strings.TrimRight(word, ",.")
		if (followsName || len(term) > 5 && l.canSpare(1)) && isBareNumber(corrected[len(corrected)-1]) {
			term = correctUnit(term)
		}
		if _, ok := parseDuration(term); ok || isUnit(term) {
			corrected = append(corrected, term)
		} else if word != "and" {
			break
		}
		typed = append(typed, word)
	}
	if len(corrected) == 1 {
		return nil
	}
	if !followsName { // numbers at the end may be names, as in "--wait 1 hour 42"
		for len(corrected) > 1 && isBareNumber(corrected[len(corrected)-1]) {
			typed, corrected = typed[:len(typed)-1], corrected[:len(corrected)-1]
		}
	}
	d, valid := parseDuration(strings.Join(corrected, " "))
	hasUnit := len(corrected) > 1 && isBareNumber(f.value) && isUnit(corrected[1])
	switch text := strings.Join(typed, " "); {
	case len(corrected) == 1:
	case valid && (hasUnit && len(corrected[1]) > 1 || l.canSpare(len(typed)-1)):
		return fmt.Errorf("the duration %s is several arguments; write --%s %s", inspect.Quoted(text), f.Name, shortDuration(d))
	case followsName || hasUnit && l.canSpare(len(typed)-1):
		return invalidDuration(f.Flag, text)
	}
	return nil
}

var (
	redisURL = regexp.MustCompile(`(?i)^(rediss?|valkeys?|unix):*//`)
	// pastedFlag matches a flag that pflag does not recognize as one, because it has a
	// typographic dash or follows an invisible character.
	pastedFlag = regexp.MustCompile(`^[\s\pZ\p{Cf}]*[\p{Pd}\x{2212}]+([a-zA-Z][a-zA-Z-]*)?(=.*)?$`)
	// pastedSpace matches a name that is joined to a flag by a no-break space or the like.
	pastedSpace = regexp.MustCompile(`([\x{a0}\x{2000}-\x{200b}\x{202f}\x{3000}])[\p{Pd}\x{2212}]+([a-zA-Z][a-zA-Z-]*)`)
)

// checkWord rejects a word that is a damaged flag, or is left over from pasting.
func (l commandLine) checkWord(i int) error {
	word, hasNext := l.words[i], i+1 < len(l.words)
	pasted, joined := pastedFlag.FindStringSubmatch(word), pastedSpace.FindStringSubmatch(word)
	isBlank := strings.TrimSpace(word) == ""
	switch {
	case word == "": // see rejectEmptyValues
	case (word == "-" || word == `\` || isBlank) && l.canSpare(1):
		return fmt.Errorf("stray argument %s; remove it, or the space next to it", quotedWord(word))
	case pasted != nil:
		spelling := "--"
		if pasted[1] != "" {
			spelling = suggestFlag(l.cmd, pasted[1])
		}
		if spelling != "" && (pasted[1] != "" || l.canSpare(1)) {
			return fmt.Errorf("%s does not begin with an ASCII hyphen; write %s", quotedWord(word), spelling)
		} else if l.canSpare(1) {
			return fmt.Errorf("%s looks like a flag, but does not begin with an ASCII hyphen", quotedWord(word))
		}
	case joined != nil && suggestFlag(l.cmd, joined[2]) != "":
		return fmt.Errorf("the space in %s is not an ordinary space; type it again", quotedWord(word))
	case redisURL.MatchString(word) && !strings.HasSuffix(word, "*") && l.takesNames() &&
		(l.canSpare(1) || connection.HidePassword(word) != word):
		return fmt.Errorf("%s is a Redis URL; put --redis before it", quotedWord(word))
	case strings.HasSuffix(word, ",") && hasNext:
		return fmt.Errorf("%s ends with a comma; separate names with spaces, not commas", quotedWord(word))
	case l.canSpare(1) && l.lacksDashes(i):
		name, _, _ := strings.Cut(word, "=")
		return fmt.Errorf("%s is a flag without its dashes; write --%s", inspect.Quoted(name), name)
	}
	return nil
}

// lacksDashes reports whether a word is a flag, as in "no-wait", "wait=5m" or "wait 5m".
// A single word such as "lease" is a plausible name.
func (l commandLine) lacksDashes(i int) bool {
	name, _, hasValue := strings.Cut(l.words[i], "=")
	f := l.cmd.Flags().Lookup(name)
	if f != nil && isDuration(f) && i+1 < len(l.words) && !hasValue {
		_, hasValue = parseDuration(l.words[i+1])
	}
	return f != nil && (hasValue || strings.Contains(name, "-"))
}
