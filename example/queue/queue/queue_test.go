package queue_test

import (
	"errors"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/connectraft/connect/example/queue/queue"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

func service() server.Service {
	return server.Typed(queue.New, queue.Lease, queue.Submit, queue.Claim, queue.Finish, queue.Size)
}

func leaseOf(job queue.Job) statemachine.LeaseArgs[uint64] {
	return statemachine.LeaseArgs[uint64]{Key: job.Key, Token: job.Token}
}

func draw(r *rand.Rand) (statemachine.Request, error) {
	job, _ := smtest.Earlier(r, queue.Claim)
	switch r.IntN(5) {
	case 0:
		return queue.Submit.With(queue.SubmitArgs{Job: strconv.Itoa(r.IntN(100))})
	case 1:
		return queue.Claim.With(queue.ClaimArgs{})
	case 2:
		return queue.Lease.Renew.With(leaseOf(job))
	case 3:
		return queue.Finish.With(leaseOf(job))
	}
	return queue.Size.With(struct{}{})
}

func TestState(t *testing.T) {
	smtest.Declare(t, queue.Lease)
	smtest.Check(t, queue.New, draw)
}

// draw does not generate job.release, which Simulate must not require.
func TestFaults(t *testing.T) {
	fulltest.Only(t)
	smtest.Simulate(t, service(), draw)
}

// call runs a command, and fails the test unless it returns the expected error.
func call[A, R any](t *testing.T, c statemachine.Caller, command *statemachine.Command[*queue.State, A, R], args A, want error) R {
	t.Helper()
	response, err := command.Call(t.Context(), c, args)
	if !errors.Is(err, want) {
		t.Fatalf("%T%+v: got %v, want %v", args, args, err, want)
	}
	return response
}

func TestJobsAreRequeuedUntilFinished(t *testing.T) {
	s := smtest.NewService(t, queue.New, queue.Lease, queue.Submit, queue.Claim, queue.Finish, queue.Size)
	claim := func(want string) statemachine.LeaseArgs[uint64] {
		t.Helper()
		job := call(t, s, queue.Claim, queue.ClaimArgs{}, nil)
		if job.Value != want {
			t.Fatalf("got %+v, want %s", job, want)
		}
		return leaseOf(job)
	}
	for _, job := range []string{"wash", "dry", "iron"} {
		call(t, s, queue.Submit, queue.SubmitArgs{Job: job}, nil)
	}

	renewed, late, released := claim("wash"), claim("dry"), claim("iron")
	call(t, s, queue.Lease.Release, released, nil)
	call(t, s, queue.Finish, claim("iron"), nil)
	s.Advance(9 * time.Second)
	call(t, s, queue.Lease.Renew, renewed, nil)
	s.Advance(9 * time.Second)

	again := claim("dry")
	call(t, s, queue.Claim, queue.ClaimArgs{}, queue.ErrEmpty)
	call(t, s, queue.Finish, late, statemachine.ErrNotHeld)
	call(t, s, queue.Finish, again, nil)
	call(t, s, queue.Finish, again, statemachine.ErrNotHeld)
	if size := call(t, s, queue.Size, struct{}{}, nil); size != 1 {
		t.Errorf("size %d, want 1", size)
	}
}

func TestEmptyJobIsInvalid(t *testing.T) {
	if (queue.SubmitArgs{}).Validate() == nil {
		t.Error("Validate() = nil, want an error")
	}
}
