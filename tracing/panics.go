package tracing

import "fmt"

// WithPanicHandler returns a copy of t that calls onPanic for each panic that it recovers
// from. The package overview says which those are.
func (t *Tracer) WithPanicHandler(onPanic func(reason string)) *Tracer {
	if t == nil {
		return nil
	}
	handling := *t
	handling.onPanic = nil
	if onPanic != nil {
		handling.onPanic = &onPanic
	}
	return &handling
}

// recoverPanic stops a panic in a provider. It must be deferred directly.
func (t *Tracer) recoverPanic() {
	if reason := recover(); reason != nil && t.onPanic != nil {
		(*t.onPanic)(fmt.Sprint(reason))
	}
}
