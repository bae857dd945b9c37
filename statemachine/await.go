package statemachine

import (
	"context"
	"errors"
	"fmt"
	"reflect"

	"github.com/connectraft/connect/internal/state/typed"
)

// Waits lets callers wait until a write can proceed, with [Command.Await]. While it cannot, the
// write must change nothing and return err. Waits returns c.
//
//	Claim = statemachine.Write("claim", (*State).claim).Waits(ErrEmpty, (*State).readyJobs)
//
// available returns how many writes with these arguments could proceed now: the number of ready
// jobs, or 1 for a free lock. That many waiters run concurrently. Like a [Read], available must
// depend only on the state and the arguments, so use a [Timer] for a job that becomes due.
//
// Waiters compete with all others of the command. If it has a [Command.Key], such as the name of a
// lock, they compete only with those of the same key, also on a cluster without shards.
//
// If available cannot compute its result, for example because an index query fails, it should return 1, so that the write runs
// and returns the error. The leader evaluates it like a watched read, once for all waiters with equal arguments.
// While the first waiters of a key keep taking the jobs, the others share a tenth of the leader's time
// with those of other such keys. Among thousands, the first one to overtake can then be delayed.
//
// Adding Waits to a deployed write needs no service version. Until all members have it, the others reject waits, and waiters may
// race.
func (c *Command[S, A, R]) Waits(err *Error, available func(state S, args A) int) *Command[S, A, R] {
	c.untyped.declareWait(err, &conditionFunc[S, A]{available}, available == nil)
	return c
}

type conditionFunc[S, A any] struct{ available func(S, A) int }

func (f *conditionFunc[S, A]) call(state any, _ Meta, s *scratch) error {
	*s.answer.(*int) = f.available(as[S](state), *s.args.(*A))
	return nil
}

func (c *untypedCommand) declareWait(err *Error, function commandFunc, isNil bool) {
	d := c.declaration
	if d.IsRead || isNil || err == nil || err.code == otherCode {
		addError(d, "Waits needs a write, a function, and an error from NewError with a code other than ERR")
		return
	}

	c.condition = new(untypedCommand)
	condition := c.condition.declare(d.Name, true, c.args, reflect.TypeFor[int](), function)
	d.Wait = &typed.Wait{Failure: failureOf(err), Condition: condition}
}

// Await is like [Command.Call], but instead of returning the error given to [Command.Waits], it
// waits until the write can proceed. Waiting adds nothing to the log. The earliest waiter that can
// proceed goes first, so one that cannot is overtaken. caller must also be a [Streamer], as clients,
// servers, their groups and their sessions are.
//
// Await continues through leader changes and outages until ctx is done. It then returns an error
// that matches the cause of ctx, and the write was not applied. ctx does not interrupt a write that
// has started, because its response would be lost: that write has the default timeout of caller.
// Other errors are those of [Command.Call] and [Command.Watch], and match no error of a context.
//
// A waiter needs the permissions of the write, and counts as a watch on its node and on the leader. After a leader change, the
// waiters of each node keep their order. A waiter moves to the end of the queue if its write takes one to two election timeouts,
// if its client is silent for about a second, or if its node is silent for an election timeout.
func (c *Command[S, A, R]) Await(ctx context.Context, caller Caller, args A) (R, error) {
	answer, err := c.untyped.await(ctx, caller, &args)
	return as[R](answer), err
}

func (c *untypedCommand) await(ctx context.Context, caller Caller, args any) (any, error) {
	d := c.declaration
	streamer, isStreamer := caller.(Streamer)
	request, err := c.encodeCopy(args)
	if canWait := isStreamer && d.Waits(); err == nil && !canWait {
		err = unsentError{fmt.Errorf("statemachine: cannot await '%s' through a %T: want a write that is declared "+
			"with Waits, and a Streamer, such as a client or a server", d.Name, caller)}
	}
	if err != nil {
		return nil, err
	}

	for event, streamErr := range streamer.Stream(ctx, request, false) {
		if err = streamErr; err != nil || string(event.Answer) != typed.Turn || ctx.Err() != nil {
			continue // a stream ends with a final error, also when ctx is done
		}
		response, err := streamer.Call(context.WithoutCancel(ctx), request)
		if err != nil {
			return nil, awaitedWriteError{err}
		}
		if !d.Wait.MustWait(response) {
			return c.decodeAny(response)
		}
	}
	if ctx.Err() != nil { // a deadline is the normal end of a wait, and no sign of an outage
		err = context.Cause(ctx)
	}
	return nil, unsentError{fmt.Errorf("statemachine: the wait for '%s' has ended; not applied: %w", d.Name, err)}
}

// awaitedWriteError is the error of a waiter's write. It does not match the errors of a context,
// because callers take those for the end of a wait, whereas this write may have been applied.
type awaitedWriteError struct{ error }

// Is is called by errors.Is.
func (e awaitedWriteError) Is(target error) bool {
	return target != context.DeadlineExceeded && target != context.Canceled && errors.Is(e.error, target)
}

// As is called by errors.As.
func (e awaitedWriteError) As(target any) bool { return errors.As(e.error, target) }
