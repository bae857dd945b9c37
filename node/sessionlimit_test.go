package node_test

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/node"
)

func announcingCluster(t *testing.T) *testCluster {
	c := newTestCluster(t, 3, func(o *node.Options) { o.Commands = map[string]string{"add": ""} })
	c.ready()
	return c
}

// openConcurrently opens sessions on all nodes at the same time.
func openConcurrently(t *testing.T, c *testCluster, count int) []*node.Session {
	ctx, sessions := background(t), make([]*node.Session, count)
	var opening sync.WaitGroup
	for i := range sessions {
		opening.Go(func() {
			var err error
			if sessions[i], err = c.groups[uint64(1+i%len(c.groups))].OpenSession(ctx); err != nil {
				t.Error(err)
			}
		})
	}
	if opening.Wait(); t.Failed() {
		t.FailNow()
	}
	return sessions
}

func wantEvicted(t *testing.T, sessions []*node.Session, want int64) {
	t.Helper()
	ctx := background(t)
	var using sync.WaitGroup
	var evicted atomic.Int64
	for _, s := range sessions {
		using.Go(func() {
			if _, err := s.Propose(ctx, number(1)); errors.Is(err, node.ErrSessionExpired) {
				evicted.Add(1)
			} else if err != nil {
				t.Error(err)
			}
		})
	}
	if using.Wait(); evicted.Load() != want {
		t.Errorf("%d of %d sessions were evicted, want %d", evicted.Load(), len(sessions), want)
	}
}

// The group has more than 4,096 sessions, although no single node opens that many.
func TestGroupKeepsMoreSessionsWhenTheyAreInUse(t *testing.T) {
	virtual(t, func(t *testing.T) {
		wantEvicted(t, openConcurrently(t, announcingCluster(t), 5000), 0)
	})
}

// New sessions evict idle ones instead of raising the session limit, so earlier releases can still read the log.
func TestIdleSessionsAreEvictedForNewOnes(t *testing.T) {
	fulltest.Only(t)
	virtual(t, func(t *testing.T) {
		c := announcingCluster(t)
		idle := openConcurrently(t, c, 4096)
		time.Sleep(121 * time.Second) // virtual time
		if _, err := c.groups[1].Propose(background(t), number(1)); err != nil {
			t.Fatal(err)
		}
		synctest.Wait() // the leader responds to the write before it recounts the active sessions
		openConcurrently(t, c, 100)
		wantEvicted(t, idle, 100)
	})
}

// The session limit stays at 4,096 while member 3 announces no commands, like release 0.1.
func TestSessionLimitDoesNotGrowWithOldMember(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := announcingCluster(t)
		c.stop(3)
		time.Sleep(100 * tick) // virtual time
		c.options.Commands = nil
		c.start(3)
		c.ready()
		time.Sleep(100 * tick)
		wantEvicted(t, openConcurrently(t, c, 4200), 4200-4096)
	})
}
