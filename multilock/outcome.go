package multilock

// An outcome is the result of one step of a call: an attempt, a wait, or the creation of
// the hold. acquisition.run chooses the next step from its kind.
type outcome struct {
	kind    outcomeKind
	blocker *member // set for memberBusy and memberFailed
	err     error   // set for memberFailed, unconfirmed and callEnded
}

type outcomeKind int

const (
	// unblocked means that the step acquired every member that it tried.
	unblocked outcomeKind = iota
	// memberBusy means that another owner has the blocker.
	memberBusy
	// memberFailed means that the request for the blocker failed. It may be retried.
	memberFailed
	// unconfirmed means that the call had all members, but could not renew them before
	// the hold began. It may be retried.
	unconfirmed
	// callEnded means that the call is over, and err is what it returns.
	callEnded
)

func busyAt(m *member) outcome { return outcome{kind: memberBusy, blocker: m} }

func failedAt(m *member, err error) outcome {
	return outcome{kind: memberFailed, blocker: m, err: err}
}

func endCall(err error) outcome { return outcome{kind: callEnded, err: err} }
