package holdfast

import (
	"reflect"

	"github.com/cenkalti/backoff/v4"
)

// PolicyOf adapts a constructor of any backoff type to the function type that [WithRetry]
// and [WithPolling] accept. The type needs the methods NextBackOff and Reset, and
// NextBackOff returns -1 ([backoff.Stop]) to stop. For example, with version 5 of
// github.com/cenkalti/backoff:
//
//	holdfast.WithRetry(holdfast.PolicyOf(backoff.NewExponentialBackOff))
func PolicyOf[P backoff.BackOff](policy func() P) func() backoff.BackOff {
	if policy == nil {
		return nil
	}
	return func() backoff.BackOff {
		created := policy()
		if v := reflect.ValueOf(created); !v.IsValid() || v.Kind() == reflect.Pointer && v.IsNil() {
			return nil // WithRetry and WithPolling report this as an error
		}
		return created
	}
}
