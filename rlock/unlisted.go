package rlock

import "github.com/holdfast-go/holdfast/internal/engine"

// unlisted is the receiver of the methods of Lock that are not meant for applications.
// go doc and pkg.go.dev omit methods that are declared on an unexported alias.
type unlisted = Lock

// Single returns the engine's lock, or nil if l is nil. The promoted method would panic.
func (l *unlisted) Single() *engine.Lock {
	if l == nil {
		return nil
	}
	return &l.engineLock
}

// Programs can call every method of the embedded lock. These four take a second lock,
// which programs have as a *Lock.

func (l *unlisted) CanShareCall(other *Lock) bool { return l.Single().CanShareCall(other.Single()) }
func (l *unlisted) Compare(other *Lock) int       { return l.Single().Compare(other.Single()) }
func (l *unlisted) Same(other *Lock) bool         { return l.Single().Same(other.Single()) }
func (l *unlisted) SameClient(other *Lock) bool   { return l.Single().SameClient(other.Single()) }
