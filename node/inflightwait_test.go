package node_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
)

const inflightWait = 10 * time.Millisecond

// startHeldGroup starts a group with a session. It applies no command until release is closed.
func startHeldGroup(t *testing.T, limit int) (_ *node.Group, _ *node.Session, release chan struct{}) {
	c := newTestCluster(t, 1, func(o *node.Options) { o.InflightCommands, o.InflightWait = limit, inflightWait })
	release = make(chan struct{})
	g := c.startGroup(2, held(release))
	session, err := g.OpenSession(background(t))
	if err != nil {
		t.Fatal(err)
	}
	return g, session, release
}

func expectRejectionAfterWait(t *testing.T, propose func(context.Context, []byte) (node.Result, error)) {
	t.Helper()
	start := time.Now()
	_, err := propose(background(t), []byte("x"))
	overloaded(t, "Propose", err)
	if took := time.Since(start); took != inflightWait || errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v after %v, want a rejection after %v", err, took, inflightWait)
	}
}

func TestInflightWaitRejectsOnlyCallersWrites(t *testing.T) {
	virtual(t, func(t *testing.T) {
		g, session, release := startHeldGroup(t, 1)
		defer g.Go([]byte("x")).Discard()
		expectRejectionAfterWait(t, g.Propose)
		expectRejectionAfterWait(t, session.Propose)

		canceled, cancel := context.WithCancel(t.Context())
		time.AfterFunc(inflightWait/2, cancel)
		if _, err := g.Propose(canceled, []byte("x")); !errors.Is(err, node.ErrWithdrawn) {
			t.Errorf("canceled write: %v, want ErrWithdrawn", err)
		}

		var exempt sync.WaitGroup
		var errs [4]error
		ctx := background(t)
		exempt.Go(func() { _, errs[0] = g.Read(ctx, nil, node.Linearizable) })
		exempt.Go(func() { _, errs[1] = g.OpenSession(ctx) })
		exempt.Go(func() { _, errs[2] = g.Propose(private.Of(g).WithoutInflightWait(ctx), []byte("x")) })
		time.Sleep(3 * inflightWait)
		close(release)
		exempt.Wait()

		_, errs[3] = session.Propose(ctx, []byte("x"))
		if errors.Join(errs[:]...) != nil {
			t.Errorf("got %v, want no errors", errs)
		}
	})
}

func TestInflightWaitEndsAtAdmission(t *testing.T) {
	virtual(t, func(t *testing.T) {
		g, _, release := startHeldGroup(t, 1)
		defer g.Go([]byte("x")).Discard()
		time.AfterFunc(inflightWait/2, func() { release <- struct{}{} })
		time.AfterFunc(3*inflightWait, func() { close(release) })

		if _, err := g.Propose(background(t), []byte("x")); err != nil {
			t.Error(err)
		}
	})
}

func TestInflightWaitCoversTheSessionWindow(t *testing.T) {
	virtual(t, func(t *testing.T) {
		_, session, release := startHeldGroup(t, 5000)
		var calls []node.Call
		for range 1024 {
			calls = append(calls, session.Go(t.Context(), []byte("x")))
		}

		expectRejectionAfterWait(t, session.Propose)
		close(release)
		allApplied(t, calls)
	})
}

// timeoutCounter counts the timeouts that are derived from it, each of which reads its parent's deadline.
type timeoutCounter struct {
	context.Context
	count int
}

func (c *timeoutCounter) Deadline() (time.Time, bool) {
	c.count++
	return c.Context.Deadline()
}

func TestInflightWaitStartsATimerOnlyForAQueuedWrite(t *testing.T) {
	virtual(t, func(t *testing.T) {
		g, session, release := startHeldGroup(t, 1)
		expectTimers := func(want int, wantErr error) {
			t.Helper()
			for _, propose := range []func(context.Context, []byte) (node.Result, error){g.Propose, session.Propose} {
				ctx := &timeoutCounter{Context: t.Context()}
				if _, err := propose(ctx, []byte("x")); ctx.count != want || !errors.Is(err, wantErr) {
					t.Errorf("got %d timers and error %v, want %d and %v", ctx.count, err, want, wantErr)
				}
			}
		}

		first := g.Go([]byte("x"))
		expectTimers(1, node.ErrOverloaded)

		close(release)
		allApplied(t, []node.Call{first})
		expectTimers(0, nil)
	})
}
