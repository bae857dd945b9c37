package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/connectraft/connect/internal/operate/admin"
)

// retrier decides whether a request about one group is sent again, and remembers whether an earlier attempt may have had an effect.
type retrier struct {
	group   uint64
	unknown bool // a request was sent, and its outcome is not known
}

// again reports whether another attempt can succeed after this error.
func (r *retrier) again(err error) bool {
	if _, never := errors.AsType[*finalError](err); never {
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

// refused returns the error of a command whose last attempt has failed for good. A member ends a request when its user is
// removed, so a refusal of the token does not mean that the earlier attempts had no effect.
func (r *retrier) refused(err error) error {
	if e, ok := errors.AsType[*admin.Error](err); ok && e.Kind == admin.KindDenied && r.unknown {
		return &exitError{exitUnknown, fmt.Errorf("group %d: outcome unknown, the change may stand half-way: %w\n"+
			"give the same command again with a valid token: it goes on where it stands", r.group, err)}
	}
	return bad("group %d: %w", r.group, err)
}

// end returns the error of a command that has timed out or was interrupted. last is the error of the last attempt, or
// nil.
func (r *retrier) end(ctx context.Context, last error) error {
	reason := why(ctx)
	if last != nil {
		reason += "; at last: " + last.Error()
	}
	again := "give the same command again: it goes on where it stands"
	if e, lost := errors.AsType[*majorityError](last); lost && !e.Stopped {
		again = "when a majority answers, " + again
	}
	if r.unknown {
		return &exitError{exitUnknown, fmt.Errorf("group %d: outcome unknown, the change may go on or "+
			"may stand half-way: %s\n%s", r.group, reason, again)}
	}
	return bad("group %d: not done: %s\n%s", r.group, reason, again)
}

// sayAgain tells the operator why a request is sent again.
func (c *cluster) sayAgain(group uint64, err error) {
	if _, lost := errors.AsType[*majorityError](err); lost {
		c.say("group %d: %v", group, err) // the error says what the operator has to do first
		return
	}
	c.say("group %d: %v; trying again", group, err)
}

// finalError is an error that no further attempt can mend.
type finalError struct{ error }

func (e *finalError) Unwrap() error { return e.error }
