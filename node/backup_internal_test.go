package node

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/connectraft/connect/statemachine"
)

// emptyDurable is an on-disk state machine with no data.
type emptyDurable struct {
	blank
	onSnapshot func() // if set, called by Snapshot
	closed     bool
}

var _ statemachine.Durable = (*emptyDurable)(nil)

func (*emptyDurable) Open(string) ([]statemachine.Record, error) { return nil, nil }
func (*emptyDurable) Commit([]statemachine.Record) error         { return nil }
func (k *emptyDurable) View() func([]byte) ([]byte, error)       { return k.Query }

func (k *emptyDurable) Snapshot(io.Writer) error {
	if k.onSnapshot != nil {
		k.onSnapshot()
	}
	return nil
}

// Close fails on the second call, like os.File.Close.
func (k *emptyDurable) Close() error {
	if k.closed {
		return errors.New("closed already")
	}
	k.closed = true
	return nil
}

// startDurable starts a group with an on-disk state, and waits until it is ready.
func startDurable(t *testing.T, n *Node, id uint64, machine *emptyDurable) *Group {
	t.Helper()
	g, err := n.StartGroup(id, machine)
	if err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(patience); g.Ready() != nil; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal(g.Ready())
		}
	}
	return g
}

// A stopped group never writes the requested snapshot, so the caller must get an error.
func TestOnDiskBackupFailsWhenGroupStops(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		stop func(*Group)
		want error
	}{
		{"group fails", func(g *Group) { g.drive.Fail(errors.New("broken")) }, ErrGroupFailed},
		{"group is removed", func(g *Group) { g.drive.Halt() }, ErrGroupRemoved},
	} {
		t.Run(c.name, Virtually(func(t *testing.T) {
			writing, release := make(chan struct{}), make(chan struct{})
			g := startDurable(t, openAlone(t), 6, &emptyDurable{onSnapshot: func() {
				close(writing)
				<-release
			}})
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			ended := make(chan error, 1)
			go func() {
				_, err := g.OpenSnapshot(ctx)
				ended <- err
			}()
			<-writing
			c.stop(g)
			close(release)
			if err := <-ended; !errors.Is(err, c.want) {
				t.Errorf("OpenSnapshot = %v, want %v", err, c.want)
			}
		}))
	}
}

// Reaching the subscription limit is a temporary error, and must not be reported as a closed node.
func TestBackupAtSubscriptionLimitReturnsOverloaded(t *testing.T) {
	Virtual(t, func(t *testing.T) {
		n := openAlone(t)
		g := startDurable(t, n, 6, new(emptyDurable))
		for range subscriptionsMax {
			defer n.Subscribe(1).Close()
		}
		if _, err := g.OpenSnapshot(t.Context()); !errors.Is(err, ErrOverloaded) {
			t.Errorf("OpenSnapshot = %v, want %v", err, ErrOverloaded)
		}
	})
}
