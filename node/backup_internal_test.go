package node

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/connectraft/connect/statemachine"
)

// kept is a state machine whose state is on disk, and is nothing.
type kept struct {
	blank
	writes func() // called when it is to write a snapshot; nil = nothing is
	closed bool
}

var _ statemachine.Durable = (*kept)(nil)

func (*kept) Open(string) ([]statemachine.Record, error) { return nil, nil }
func (*kept) Commit([]statemachine.Record) error         { return nil }
func (k *kept) View() func([]byte) ([]byte, error)       { return k.Query }

func (k *kept) Snapshot(io.Writer) error {
	if k.writes != nil {
		k.writes()
	}
	return nil
}

// Close fails the second time, as that of a file does.
func (k *kept) Close() error {
	if k.closed {
		return errors.New("closed already")
	}
	k.closed = true
	return nil
}

// startKept starts a group whose state is on disk, and waits until it serves.
func startKept(t *testing.T, n *Node, id uint64, machine *kept) *Group {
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

// When a group has stopped, it does not write the snapshot that a caller waits for.
func TestBackupOfAStateOnDiskEndsWithItsGroup(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		stop func(*Group)
		want error
	}{
		{"it fails", func(g *Group) { g.drive.Fail(errors.New("broken")) }, ErrGroupFailed},
		{"it is removed", func(g *Group) { g.drive.Halt() }, ErrGroupRemoved},
	} {
		t.Run(c.name, Virtually(func(t *testing.T) {
			writing, goOn := make(chan struct{}), make(chan struct{})
			g := startKept(t, openAlone(t), 6, &kept{writes: func() {
				close(writing)
				<-goOn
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
			close(goOn)
			if err := <-ended; !errors.Is(err, c.want) {
				t.Errorf("the backup ends with %v, want %v", err, c.want)
			}
		}))
	}
}

// A node with as many subscribers as it may have is not one that closes: the same call succeeds later.
func TestBackupBesideManySubscribersIsRefusedForNow(t *testing.T) {
	Virtual(t, func(t *testing.T) {
		n := openAlone(t)
		g := startKept(t, n, 6, new(kept))
		for range subscriptionsMax {
			defer n.Subscribe(1).Close()
		}
		if _, err := g.OpenSnapshot(t.Context()); !errors.Is(err, ErrOverloaded) {
			t.Errorf("the backup ends with %v, want %v", err, ErrOverloaded)
		}
	})
}
