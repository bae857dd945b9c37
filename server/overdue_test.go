package server_test

import (
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

func TestReadsAfterAStartWaitForOverdueTimers(t *testing.T) {
	t.Parallel()
	const count = 2500 // needs several ticks
	for name, test := range map[string]struct {
		nodes   int
		storage string
		// delay is how long the first node runs without a quorum.
		delay time.Duration
	}{
		"one node":      {1, "memory", 0},
		"on disk":       {1, "disk", 0},
		"three nodes":   {3, "memory", 0},
		"a late quorum": {3, "memory", 14 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				c := servertest.Start(t, reminderService(), test.nodes, withStorage(test.storage))
				if _, err := remind.Call(t.Context(), c.Servers[0], remindArgs{To: count, After: time.Minute}); err != nil {
					t.Fatal(err)
				}
				for i := range test.nodes {
					c.Kill(i)
				}
				time.Sleep(2 * time.Minute) // virtual time

				c.RestartWith(0, reminderService(), withStorage(test.storage))
				time.Sleep(test.delay)
				for i := 1; i < test.nodes; i++ {
					c.Restart(i)
				}
				for i, s := range c.Servers {
					if got, err := reminded.Call(t.Context(), s, struct{}{}); got.Count != count || err != nil {
						t.Errorf("node %d has fired %d timers, %v; want %d", i+1, got.Count, err, count)
					}
				}
			})
		})
	}
}

// poller is a Waker that is always due.
type poller struct{ Polls int }

func (*poller) NextWake() time.Time      { return time.Unix(1, 0) }
func (p *poller) Wake(statemachine.Meta) { p.Polls++ }

func TestReadsWaitForOneCallOfAWaker(t *testing.T) {
	t.Parallel()
	polls := statemachine.Read("polls", func(p *poller, _ struct{}) (int, error) { return p.Polls, nil })
	nettest.Virtual(t, func(t *testing.T) {
		s := servertest.Start(t, server.Typed(func() *poller { return new(poller) }, polls), 1).Servers[0]
		if got, err := polls.Call(t.Context(), s, struct{}{}); got == 0 || got > 2 || err != nil {
			t.Errorf("the first read returned %d, %v; want the first call of Wake", got, err)
		}
	})
}
