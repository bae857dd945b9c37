package remote

import (
	"context"
	"errors"
	"fmt"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/internal/operate/admin"
)

// Retrier decides whether a request about one group is sent again, and remembers whether an earlier attempt may have had an effect.
type Retrier struct {
	Group   uint64
	Unknown bool // a request was sent, and its outcome is not known
}

// Again reports whether another attempt can succeed after this error.
func (r *Retrier) Again(err error) bool {
	if _, never := errors.AsType[*FinalError](err); never {
		return false
	}
	e, answered := errors.AsType[*admin.Error](err)
	if !answered {
		return true
	}
	switch e.Kind {
	case admin.KindInvalid, admin.KindForbidden, admin.KindDenied, admin.KindNoQuorum:
		return false
	}
	return true
}

// Refused returns the error of a command whose last attempt has failed for good. A member ends a request when its user is
// removed, so a refusal of the token does not mean that the earlier attempts had no effect.
func (r *Retrier) Refused(err error) error {
	if e, ok := errors.AsType[*admin.Error](err); ok && e.Kind == admin.KindDenied && r.Unknown {
		return &cli.ExitError{Code: cli.ExitUnknown, Err: fmt.Errorf("group %d: outcome unknown, the change may be partially applied: %w\n"+
			"run the same command again with a valid token to resume", r.Group, err)}
	}
	return cli.Failf("group %d: %w", r.Group, err)
}

// End returns the error of a command that has timed out or was interrupted. last is the error of the last attempt, or
// nil.
func (r *Retrier) End(ctx context.Context, last error) error {
	reason := EndReason(ctx)
	if last != nil {
		reason += "; last error: " + last.Error()
	}
	again := "run the same command again to resume"
	if e, lost := errors.AsType[*majorityError](last); lost && !e.Stopped {
		again = "once a quorum is reachable, " + again
	}
	if r.Unknown {
		return &cli.ExitError{Code: cli.ExitUnknown, Err: fmt.Errorf("group %d: outcome unknown, the change may be in progress or "+
			"partially applied: %s\n%s", r.Group, reason, again)}
	}
	return cli.Failf("group %d: not done: %s\n%s", r.Group, reason, again)
}

// SayAgain tells the operator why a request is sent again.
func (c *Cluster) SayAgain(group uint64, err error) {
	if _, lost := errors.AsType[*majorityError](err); lost {
		c.Say("group %d: %v", group, err) // the error says what the operator has to do first
		return
	}
	c.Say("group %d: %v; retrying", group, err)
}

// FinalError is an error that no further attempt can mend.
type FinalError struct{ Err error }

func (e *FinalError) Error() string { return e.Err.Error() }
func (e *FinalError) Unwrap() error { return e.Err }
