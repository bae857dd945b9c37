package node

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/engine/raft/apply"
)

// A caller waits for a local snapshot. A failed transfer to a peer does not affect the call, but a failure of the group does.
func TestSnapshotCallFailsOnlyOnLocalErrors(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name      string
		meanwhile func(g *Group)
		want      error
	}{
		{"a transfer to a peer fails", func(g *Group) {
			g.emit(Event{Kind: SnapshotFailed, Peer: 2, Detail: "not sent: the connection broke"})
		}, nil},
		{"the group fails", func(g *Group) { g.drive.Fail(errors.New("broken")) }, ErrGroupFailed},
	} {
		t.Run(c.name, Virtually(func(t *testing.T) {
			n := openAlone(t)
			catalogs(t, n)
			g := n.Group(apply.FirstGroup)
			release := HoldMachine(g)
			defer release()
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			ended := make(chan error, 1)
			go func() {
				_, err := g.Snapshot(ctx)
				ended <- err
			}()
			synctest.Wait()
			c.meanwhile(g)
			release()
			if err := <-ended; !errors.Is(err, c.want) {
				t.Errorf("Snapshot = %v, want %v", err, c.want)
			}
		}))
	}
}

// zeros is an endless snapshot body that signals when it is read.
type zeros struct{ read chan struct{} }

func (z zeros) Read(p []byte) (int, error) {
	select {
	case z.read <- struct{}{}:
	default:
	}
	clear(p)
	return len(p), nil
}

// A transfer holds its group's file and state machine, so it must be aborted when the group is removed.
func TestTransferEndsWhenItsGroupIsRemoved(t *testing.T) {
	t.Parallel()
	n, g := openWithGroup(t)
	for deadline := time.Now().Add(patience); g.Ready() != nil; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal(g.Ready())
		}
	}
	if _, err := g.Snapshot(t.Context()); err != nil {
		t.Fatal(err)
	}
	file, err := n.snaps.OpenFile(6, g.snapshots.List()[0].Index)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	progress, end := g.snapshots.inFlight.begin(SnapshotTransfer{Peer: 2, Sending: true}, &g.drive.GroupRemoved)
	defer end()
	one, body := make([]byte, 1), zeros{make(chan struct{}, 1)}
	if _, err := (outgoing{file, progress}).Read(one); err != nil {
		t.Fatal(err)
	}
	received := make(chan error, 1)
	go func() {
		_, err := io.Copy(io.Discard, incoming{countingReader{body, progress}, &g.snapshots})
		received <- err
	}()
	<-body.read
	if err := n.RemoveGroup(t.Context(), 6); err != nil {
		t.Fatal(err)
	}
	if _, err := (outgoing{file, progress}).Read(one); !errors.Is(err, ErrGroupRemoved) {
		t.Errorf("sending: got %v, want %v", err, ErrGroupRemoved)
	}
	select {
	case err := <-received:
		if !errors.Is(err, ErrGroupRemoved) {
			t.Errorf("receiving: got %v, want %v", err, ErrGroupRemoved)
		}
	case <-time.After(patience):
		t.Error("the snapshot is still being received")
	}
}
