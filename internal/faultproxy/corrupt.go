package faultproxy

import (
	"bufio"
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/holdfast-go/holdfast/internal/redistest/resp"
)

// corruption is the state of Corrupt. The proxy's mutex guards it.
type corruption struct {
	share  float64
	random *rand.Rand
	count  int
}

// Corrupt changes the given share, from 0 to 1, of all replies and push messages. Each
// remains valid RESP, but one of its values gets another type, length or content.
func (p *Proxy) Corrupt(share float64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.corruption.share, p.corruption.random = share, rand.New(rand.NewPCG(p.rules.seed, 0))
}

// Corrupted returns the number of replies and push messages that Corrupt has changed.
func (p *Proxy) Corrupted() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.corruption.count
}

func (p *Proxy) maybeCorrupt(frame []byte) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := &p.corruption
	if c.share == 0 || c.random.Float64() >= c.share {
		return frame
	}
	changed := corrupt(frame, c.random)
	if !bytes.Equal(changed, frame) {
		c.count++
	}
	return changed
}

var (
	// The two largest numbers overflow a time.Duration if they are taken as milliseconds.
	oddNumbers = []string{
		":-9223372036854775808", ":-2", ":-1", ":0", ":1", ":2", ":3", ":1000",
		":9223372036855", ":9223372036854775807",
	}
	oddValues = append([]string{
		"$-1", "$0\r\n", "$1\r\n{", "$4\r\nnull", "+OK", ",1.5", "#t",
		"*0", "*1\r\n:1", "*2\r\n*0\r\n*0", "%0", "%1\r\n*0\r\n:1",
		"*2\r\n:-1\r\n:0", "*2\r\n:0\r\n:0", "*2\r\n:2\r\n:1", "*3\r\n:0\r\n:1\r\n:3",
		"-ERR", "-ERR unknown command", "-NOPERM no permissions", "-WRONGPASS invalid password",
		"-WRONGTYPE wrong kind of value", "-NOSCRIPT no script", "-LOADING loading",
		"-READONLY replica", "-CROSSSLOT keys", "-TRYAGAIN rehashing", "-MOVED 1", "-ASK ",
	}, oddNumbers...)
)

// corrupt returns frame with one change. It prefers small changes, because they pass the
// client's first checks.
func corrupt(frame []byte, random *rand.Rand) []byte {
	replacements := oddValues
	switch elements := elementsOf(frame); {
	case random.IntN(4) == 0:
	case len(elements) > 0:
		return corruptAggregate(frame[0], elements, random)
	case frame[0] == ':':
		replacements = oddNumbers
	}
	return []byte(replacements[random.IntN(len(replacements))] + "\r\n")
}

// corruptAggregate truncates or extends an aggregate, or corrupts one of its elements.
func corruptAggregate(kind byte, elements [][]byte, random *rand.Rand) []byte {
	switch i := random.IntN(len(elements)); random.IntN(5) {
	case 0:
		elements = elements[:i]
	case 1:
		elements = append(elements, elements[i:]...)
	default:
		elements[i] = corrupt(elements[i], random)
	}
	n := len(elements)
	if kind == '%' { // the header of a map counts pairs
		n /= 2
		elements = elements[:2*n]
	}
	return fmt.Appendf(nil, "%c%d\r\n%s", kind, n, slices.Concat(elements...))
}

// elementsOf returns the elements of an array, set, map or push message, and otherwise nil.
func elementsOf(frame []byte) (elements [][]byte) {
	if strings.IndexByte("*~%>", frame[0]) < 0 {
		return nil
	}
	_, body, _ := bytes.Cut(frame, []byte("\r\n"))
	for r := bufio.NewReader(bytes.NewReader(body)); ; {
		element, err := resp.ReadReply(r)
		if err != nil {
			return elements
		}
		elements = append(elements, element)
	}
}
