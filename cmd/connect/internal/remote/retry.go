package remote

import (
	"context"
	"errors"
	"fmt"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/internal/operate/admin"
)

// Retrier decides whether to retry a request for one group, and tracks whether an earlier attempt may have taken effect.
type Retrier struct {
	Group   uint64
	Unknown bool // a request was sent, and its outcome is not known
	// Alternative, if set, is a line that End adds to its error.
	Alternative string
}

// ShouldRetry reports whether another attempt can succeed after err.
func (r *Retrier) ShouldRetry(err error) bool {
	if _, isFinal := errors.AsType[*FinalError](err); isFinal {
		return false
	}
	switch admin.KindOf(err) {
	case admin.KindInvalid, admin.KindForbidden, admin.KindDenied, admin.KindNoQuorum:
		return false
	}
	return true
}

// Rejected returns the command's error after a permanent failure. A member aborts a request when its user is removed, so an
// authentication error does not imply that earlier attempts had no effect.
func (r *Retrier) Rejected(err error) error {
	if admin.KindOf(err) == admin.KindDenied && r.Unknown {
		return &cli.ExitError{Code: cli.ExitUnknown, Err: fmt.Errorf("group %d: outcome unknown, the change may be partially applied: %w\n"+
			"run the same command again with a valid token to resume", r.Group, err)}
	}
	return cli.Failf("group %d: %w", r.Group, err)
}

// End returns the command's error after a timeout or an interrupt. last is the last attempt's error, if any.
func (r *Retrier) End(ctx context.Context, last error) error {
	reason := EndReason(ctx)
	if last != nil {
		reason += "; last error: " + last.Error()
	}
	hint := "run the same command again to resume"
	if e, lost := errors.AsType[*majorityError](last); lost && !e.Stopped {
		hint = "once a quorum is reachable, " + hint
	}
	if r.Alternative != "" {
		hint += "\n" + r.Alternative
	}
	if r.Unknown {
		return &cli.ExitError{Code: cli.ExitUnknown, Err: fmt.Errorf("group %d: outcome unknown, the change may be in progress or "+
			"partially applied: %s\n%s", r.Group, reason, hint)}
	}
	return cli.Failf("group %d: not done: %s\n%s", r.Group, reason, hint)
}

// LogRetry prints the reason for a retry.
func (c *Cluster) LogRetry(group uint64, err error) {
	if _, lost := errors.AsType[*majorityError](err); lost {
		c.Logf("group %d: %v", group, err) // the message already contains instructions for the operator
		return
	}
	c.Logf("group %d: %v; retrying", group, err)
}

// FinalError wraps an error that is not retryable.
type FinalError struct{ Err error }

func (e *FinalError) Error() string { return e.Err.Error() }
func (e *FinalError) Unwrap() error { return e.Err }
