package holding

import (
	"fmt"
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
)

// Status codes: the first number of a script's reply.
const (
	StatusNotHeld       = -1 // the owner does not hold the lock
	StatusBusy          = 0  // another owner holds the lock
	StatusOK            = 1
	StatusPublishFailed = 2 // released, but the waiters were not notified
	StatusOtherData     = 3 // released, but the key has other data; see package otherdata
)

// PassedOn is the second number of a reply if the lock has moved to a placeholder ID.
const PassedOn = -1

// A ReleaseReply is the decoded reply to a release, a PassOn or a force-unlock. It is the
// zero value if the operation did not find the owner.
type ReleaseReply struct {
	Released   bool  // the owner held the lock, or had an entry in the fair queue
	PassedOn   bool  // a placeholder ID holds the lock now
	OthersWait bool  // the notification had subscribers other than observers
	PublishErr error // why the waiters were not notified

	OtherData  bool          // the key still exists, with the application's data
	RemovedTTL time.Duration // the TTL that the release took from that data, if positive
}

// DecodeRelease decodes these replies, which all lock types share:
//
//	{1, n}     released; the owner has n holds left
//	{1, 0, 1}  released, and others wait; sent only for an exclusive lock
//	{1, -1}    moved to a placeholder ID
//	{2, text}  released, but publishing failed with the error text
//	{3, ms}    released from a hash with other data, which has lost that TTL
//	{-1, n}    the owner does not hold the lock, or n of its permits were gone
//	{0, 0}     a force-unlock found the lock free
//
// It returns the reply's error, if any, and an error if the two numbers are missing. An
// unknown status confirms no release.
func DecodeRelease(reply script.Reply) (ReleaseReply, error) {
	if err := PublishError(reply); err != nil {
		return ReleaseReply{Released: true, PublishErr: err}, nil
	}
	v, err := reply.Ints(2)
	if err == nil && v[0] == StatusOtherData {
		return ReleaseReply{Released: true, OtherData: true, RemovedTTL: time.Duration(v[1]) * time.Millisecond}, nil
	}
	if err != nil || v[0] != StatusOK {
		return ReleaseReply{}, err
	}
	return ReleaseReply{Released: true, PassedOn: v[1] == PassedOn, OthersWait: len(reply.Values) > 2}, nil
}

// PublishError returns the error in a reply with StatusPublishFailed, and otherwise nil.
func PublishError(reply script.Reply) error {
	if len(reply.Values) < 2 || reply.Values[0] != int64(StatusPublishFailed) {
		return nil
	}
	return fmt.Errorf("%v", reply.Values[1])
}

// LogPublishError logs a warning for the named lock or synchronizer, unless err is nil. Its
// waiters find it free when the lease they saw ends, or at their next poll.
func (c *Client) LogPublishError(name string, err error) {
	if err != nil {
		c.Backend.LogPublishFailure(name, err)
	}
}
