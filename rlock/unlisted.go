package rlock

import (
	"context"

	"github.com/holdfast-go/holdfast/internal/backend"
	"github.com/holdfast-go/holdfast/internal/callsite"
	"github.com/holdfast-go/holdfast/internal/engine"
	"github.com/holdfast-go/holdfast/internal/holding"
)

// unlisted is the receiver of the methods of Lock that are not meant for applications.
// go doc and pkg.go.dev omit methods that are declared on an unexported alias.
type unlisted = Lock

// Single returns l. Multi and quorum locks accept any lock with this method as a member.
func (l *unlisted) Single() *Lock { return l }

// The other methods remain because existing programs can call them. A new method of the
// engine's lock does not belong here.

func (l *unlisted) CallSites() *callsite.Recorder         { return l.inner().CallSites() }
func (l *unlisted) CanShareCall(other *Lock) bool         { return l.inner().CanShareCall(other.inner()) }
func (l *unlisted) Check(ctx context.Context) error       { return l.inner().Check(ctx) }
func (l *unlisted) Compare(other *Lock) int               { return l.inner().Compare(other.inner()) }
func (l *unlisted) ConfigError() error                    { return l.inner().ConfigError() }
func (l *unlisted) HasOwnerIn(c holding.OwnerLookup) bool { return l.inner().HasOwnerIn(c) }
func (l *unlisted) IsCluster() bool                       { return l.inner().UsesSlots() }
func (l *unlisted) IsFair() bool                          { return engine.ResourceOf(l.inner()).Fair }
func (l *unlisted) Key() any                              { return l.inner().Key() }
func (l *unlisted) Kind() string                          { return l.inner().Kind() }
func (l *unlisted) MemberError(err error) error           { return l.inner().MemberError(err) }
func (l *unlisted) Members() []*Lock                      { return []*Lock{l} }
func (l *unlisted) OnClose(f func()) (stop func() bool)   { return l.inner().OnClose(f) }
func (l *unlisted) Owns(held holding.MemberHold) bool     { return l.inner().Owns(held) }
func (l *unlisted) Same(other *Lock) bool                 { return l.inner().Same(other.inner()) }
func (l *unlisted) SameClient(other *Lock) bool           { return l.inner().SameClient(other.inner()) }
func (l *unlisted) Server() *backend.Server               { return l.inner().Server() }
func (l *unlisted) UsesSlots() bool                       { return l.inner().UsesSlots() }
func (l *unlisted) Warn(message string, args ...any)      { l.inner().Warn(message, args...) }

func (l *unlisted) CheckAdvisoryQueue(ctx context.Context) error {
	return l.inner().CheckAdvisoryQueue(ctx)
}

// These are the names that the earliest releases used.

func (l *unlisted) Carries(c holding.OwnerLookup) bool { return l.HasOwnerIn(c) }
func (l *unlisted) Impossible() error                  { return l.ConfigError() }
func (l *unlisted) IsDark() bool                       { return l.Server().IsUnresponsive() }
func (l *unlisted) Log(message string, args ...any)    { l.Warn(message, args...) }
func (l *unlisted) OneClient(other *Lock) bool         { return l.SameClient(other) }
func (l *unlisted) Queues() bool                       { return l.IsFair() }
func (l *unlisted) SetDark(dark bool)                  { l.Server().SetUnresponsive(dark) }
func (l *unlisted) Slots() bool                        { return l.UsesSlots() }
func (l *unlisted) Together(other *Lock) bool          { return l.CanShareCall(other) }
