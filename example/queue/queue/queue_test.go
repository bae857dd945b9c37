package queue_test

import (
	"errors"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/connectraft/connect/example/queue/queue"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

func service() server.Service {
	return server.Typed(queue.New, queue.Submit, queue.Claim, queue.Renew, queue.Finish, queue.Size)
}

func draw(r *rand.Rand) (statemachine.Request, error) {
	lease, _ := smtest.Earlier(r, queue.Claim)
	token, length := lease.Token, time.Duration(r.IntN(30))*time.Second
	switch r.IntN(5) {
	case 0:
		return queue.Submit.With(queue.SubmitArgs{Job: strconv.Itoa(r.IntN(100))})
	case 1:
		return queue.Claim.With(queue.ClaimArgs{For: length})
	case 2:
		return queue.Renew.With(queue.RenewArgs{Token: token, For: length})
	case 3:
		return queue.Finish.With(queue.FinishArgs{Token: token})
	}
	return queue.Size.With(struct{}{})
}

func TestState(t *testing.T) { smtest.Check(t, queue.New, draw) }

// call runs a command, and fails the test unless it returns the expected error.
func call[A, R any](t *testing.T, c statemachine.Caller, command *statemachine.Command[*queue.State, A, R], args A, want error) R {
	t.Helper()
	response, err := command.Call(t.Context(), c, args)
	if !errors.Is(err, want) {
		t.Fatalf("%T%+v: got %v, want %v", args, args, err, want)
	}
	return response
}

func TestLeases(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		s := servertest.Start(t, service(), 1).Servers[0]
		claim := func(length time.Duration, want string) queue.Lease {
			t.Helper()
			lease := call(t, s, queue.Claim, queue.ClaimArgs{For: length}, nil)
			if lease.Job != want {
				t.Fatalf("got %+v, want %s", lease, want)
			}
			return lease
		}
		for _, job := range []string{"wash", "dry", "iron", "fold"} {
			call(t, s, queue.Submit, queue.SubmitArgs{Job: job}, nil)
		}
		renewed, late := claim(time.Second, "wash"), claim(3*time.Second, "dry")
		claim(2*time.Second, "iron")
		call(t, s, queue.Renew, queue.RenewArgs{Token: renewed.Token, For: time.Hour}, nil)
		time.Sleep(4 * time.Second) // virtual time
		again := claim(time.Hour, "dry")
		claim(time.Hour, "iron")
		claim(time.Hour, "fold")
		call(t, s, queue.Claim, queue.ClaimArgs{For: time.Hour}, queue.ErrEmpty)
		if again.ID != late.ID || again.Token <= late.Token {
			t.Errorf("%+v after %+v, want the same job with a greater token", again, late)
		}
		call(t, s, queue.Renew, queue.RenewArgs{Token: late.Token, For: time.Hour}, queue.ErrLost)
		call(t, s, queue.Finish, queue.FinishArgs{Token: late.Token}, queue.ErrLost)
		call(t, s, queue.Finish, queue.FinishArgs{Token: again.Token}, nil)
		call(t, s, queue.Finish, queue.FinishArgs{Token: again.Token}, queue.ErrLost)
		call(t, s, queue.Finish, queue.FinishArgs{Token: renewed.Token}, nil)
		if size := call(t, s, queue.Size, struct{}{}, nil); size != 2 {
			t.Errorf("size %d, want 2", size)
		}
	})
}

func TestInvalidArguments(t *testing.T) {
	for _, args := range []interface{ Validate() error }{queue.SubmitArgs{}, queue.ClaimArgs{}, queue.ClaimArgs{For: 25 * time.Hour},
		queue.RenewArgs{Token: 1, For: -time.Second}} {
		if args.Validate() == nil {
			t.Errorf("Validate(%T%+v) = nil, want an error", args, args)
		}
	}
}
