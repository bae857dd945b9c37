package node_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/node"
)

func TestWaitReadyWaitsForTheBootstrap(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		for id, g := range c.groups {
			if err := g.WaitReady(background(t)); err != nil {
				t.Fatal(err)
			}
			c.add(id, 1)
		}
	})
}

func TestWaitReadyWaitsUntilTheNodeIsAdded(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		m := c.join(2)
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := c.groups[2].WaitReady(short); !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, node.ErrNotAdded) {
			t.Errorf("got %v, want the timeout and ErrNotAdded", err)
		}

		done := make(chan error, 1)
		go func() { done <- c.groups[2].WaitReady(background(t)) }()
		c.change(1, node.Change{Add: []node.Member{m}})
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestWaitReadyReturnsWhenWaitingCannotHelp(t *testing.T) {
	t.Parallel()
	for want, stop := range map[error]func(c *testCluster){
		node.ErrClosed:      func(c *testCluster) { c.stop(1) },
		node.ErrGroupFailed: func(c *testCluster) { node.PanicInLoop(c.groups[1]) },
	} {
		t.Run(want.Error(), virtually(func(t *testing.T) {
			c := newTestCluster(t, 2, nil)
			c.ready()
			c.stop(2)
			g, ctx := c.groups[1], background(t)
			c.within("node 1 is not ready", func() bool { return g.Ready() != nil })
			done := make(chan error, 1)
			go func() { done <- g.WaitReady(ctx) }()
			synctest.Wait()

			stop(c)
			for _, err := range []error{<-done, g.WaitReady(ctx)} {
				if !errors.Is(err, want) || ctx.Err() != nil {
					t.Errorf("got %v, want %v before the timeout", err, want)
				}
			}
		}))
	}
}

func TestWaitReadyReturnsForARemovedGroup(t *testing.T) {
	virtual(t, func(t *testing.T) {
		n := newTestCluster(t, 1, withSums).nodes[1]
		if err := n.CreateGroup(background(t), 2); err != nil {
			t.Fatal(err)
		}
		g := n.Group(2)
		if err := n.RemoveGroup(background(t), 2); err != nil {
			t.Fatal(err)
		}
		if err := g.WaitReady(background(t)); !errors.Is(err, node.ErrGroupRemoved) {
			t.Errorf("got %v, want ErrGroupRemoved", err)
		}
	})
}
