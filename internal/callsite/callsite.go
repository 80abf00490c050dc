// Package callsite finds the file and line at which an application called the library.
package callsite

import (
	"maps"
	"path"
	"reflect"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
)

// A Site is a place in the application's source. The zero value means unknown. It is a
// single pointer, because a program may have a hundred thousand holds.
type Site struct{ text *string }

// String returns the directory, file and line, as in "orders/charge.go:42", or "".
func (s Site) String() string {
	if s.text == nil {
		return ""
	}
	return *s.text
}

// Capture returns the innermost frame outside the library, above the caller of Capture.
//
// It runs in every acquisition, and its cost grows with each frame that it unwinds. Two
// frames suffice for Lock, TryLock and Do.
func Capture() Site {
	var pcs [2]uintptr
	if site := firstSite(pcs[:runtime.Callers(3, pcs[:])]); site.text != nil {
		return site
	}
	return captureDeep()
}

// captureDeep must not be inlined, because that would enlarge the frame of Capture.
//
//go:noinline
func captureDeep() Site {
	var pcs [6]uintptr
	return firstSite(pcs[:runtime.Callers(6, pcs[:])])
}

// sites maps each program counter seen so far to its Site, which is zero for the library's
// own frames. The map is replaced rather than modified, so that readers need no lock.
var (
	sites   atomic.Pointer[map[uintptr]Site]
	sitesMu sync.Mutex // orders replacements
)

func init() { sites.Store(&map[uintptr]Site{}) }

func firstSite(pcs []uintptr) Site {
	for _, pc := range pcs {
		site, known := (*sites.Load())[pc]
		if !known {
			site = resolve(pc)
		}
		if site.text != nil {
			return site
		}
	}
	return Site{}
}

// resolve returns the Site of pc and adds it to sites.
func resolve(pc uintptr) (site Site) {
	if frame, _ := runtime.CallersFrames([]uintptr{pc}).Next(); isApplication(frame) {
		text := path.Join(path.Base(path.Dir(frame.File)), path.Base(frame.File)) + ":" + strconv.Itoa(frame.Line)
		site.text = &text
	}
	sitesMu.Lock()
	defer sitesMu.Unlock()
	all := maps.Clone(*sites.Load())
	all[pc] = site
	sites.Store(&all)
	return site
}

var module = strings.TrimSuffix(reflect.TypeFor[Site]().PkgPath(), "/internal/callsite")

func isApplication(frame runtime.Frame) bool {
	inLibrary := strings.HasPrefix(frame.Function, module+".") || strings.HasPrefix(frame.Function, module+"/")
	return frame.File != "" && !strings.HasPrefix(frame.Function, "runtime.") &&
		(!inLibrary || strings.HasSuffix(frame.File, "_test.go"))
}
