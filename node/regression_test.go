package node_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/state/adapter"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/statemachine"
)

// scripted is a state machine whose methods do what the test says.
type scripted struct {
	apply func(command []byte) ([]byte, error)
	query func(query []byte) ([]byte, error)
}

func (s *scripted) Apply(_ statemachine.Meta, command []byte) ([]byte, error) {
	if s.apply == nil {
		return nil, nil
	}
	return s.apply(command)
}

func (s *scripted) Query(query []byte) ([]byte, error) {
	if s.query == nil {
		return nil, nil
	}
	return s.query(query)
}

func (s *scripted) Snapshot(w io.Writer) error { _, err := w.Write([]byte("state")); return err }
func (s *scripted) Restore(r io.Reader) error  { _, err := io.Copy(io.Discard, r); return err }

// frozen is a scripted machine that writes snapshots at any time: other members need not agree.
type frozen struct{ *scripted }

func (f frozen) Freeze() func(io.Writer) error { return f.Snapshot }

// listen listens at a new address.
func listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := network.Listen(network.Address())
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// retiredName fails the test when the call does not end; the outcome does not matter.
func retiredName(t *testing.T, what string, call node.Call) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitMax)
	defer cancel()
	_, err := call.Wait(ctx)
	if errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
		t.Errorf("%s never ended: %v", what, err)
	}
}

// A read that the machine fails on is ended once: Close returns although its caller has left. An
// error stops the group, a panic ends the read alone.
func TestBrokenQueryEndsItsReadOnce(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"error", "panic"} {
		t.Run(how, virtually(func(t *testing.T) {
			c := newTestCluster(t, 1, nil)
			c.ready()
			var panicked atomic.Bool
			g, err := c.nodes[1].StartGroup(2, &scripted{query: func([]byte) ([]byte, error) {
				if how == "panic" {
					panicked.Store(true)
					panic("as asked")
				}
				return nil, errors.New("broken")
			}})
			if err != nil {
				t.Fatal(err)
			}
			call := g.GoRead(nil, node.Stale(0))
			c.within("the query has failed", func() bool {
				return panicked.Load() || g.Status().Failed != ""
			})
			if _, err := g.Propose(background(t), nil); how == "panic" && err != nil {
				t.Errorf("a command behind it: %v", err)
			}
			closed := make(chan struct{})
			go func() {
				defer close(closed)
				c.nodes[1].Close()
			}()
			select {
			case <-closed:
			case <-time.After(waitMax):
				t.Error("Close hangs: the apply stage waits to end a read for the second time")
			}
			retiredName(t, "the read", call)
			<-closed // a second end got its room by the Wait above
			if n := g.Status().Inflight; n != 0 {
				t.Errorf("%d calls in flight after all have ended", n)
			}
		}))
	}
}

// Mistake 12: deleting a received snapshot while it waits to be applied (etcd issues 18055, 20133). A
// follower that has marked its log with a leader's snapshot and has not restored it yet applies
// what came before. A snapshot of its own that is due then must not stop the group.
func TestMistake12SnapshotRemovedWhileItWaits(t *testing.T) {
	virtual(t, func(t *testing.T) {
		release := map[string]chan struct{}{"a": make(chan struct{}), "b": make(chan struct{})}
		applies := make(chan struct{}, len(release))
		var dir string
		n, p := besideFakeLeader(t, func(o *node.Options) { o.SnapshotEntries, dir = 1, o.Dir })
		g, err := n.StartGroup(1, frozen{&scripted{apply: func(command []byte) ([]byte, error) {
			applies <- struct{}{}
			<-release[string(command)]
			return nil, nil
		}}})
		if err != nil {
			t.Fatal(err)
		}
		p.lead(t, g)
		p.SendRaft(1, 1, []*pb.Message{appendOf(2, 1, "a")})
		// Alone: a snapshot comes after what was handed out together.
		eventually(t, "entry 2 is being applied", func() bool { return len(applies) == 1 })
		p.SendRaft(1, 1, []*pb.Message{appendOf(3, 2, "b")})
		// Committed is not enough: what is not durable here is not handed out to be applied, and the
		// leader's snapshot would take its place.
		eventually(t, "entry 3 is committed and durable", func() bool {
			return g.Status().Commit == 3 && p.heard(pb.MsgAppResp) >= 2
		})

		store, err := snap.Open(filepath.Join(t.TempDir(), "snap"), snap.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		conf := &pb.ConfState{Voters: []uint64{1, 2, 3}}
		w, err := store.Create(snap.Meta{Group: 1, Index: 100, Term: 2, ConfState: conf})
		if err != nil {
			t.Fatal(err)
		}
		if err := apply.New(adapter.New(&scripted{})).Snapshot(w); err != nil {
			t.Fatal(err)
		}
		m, err := w.Commit()
		if err != nil {
			t.Fatal(err)
		}
		data, err := m.AppendBinary(nil)
		if err != nil {
			t.Fatal(err)
		}
		file, err := store.OpenFile(1, 100)
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		err = p.SendSnapshot(background(t), 1, 1, &pb.Message{Type: pb.MsgSnap.Enum(),
			From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(2)),
			Snapshot: &pb.Snapshot{Data: data, Metadata: &pb.SnapshotMetadata{Index: new(uint64(100)),
				Term: new(uint64(2)), ConfState: conf}}}, m.Size, file)
		if err != nil {
			t.Fatal(err)
		}
		eventually(t, "the log is marked", func() bool { return g.Status().FirstIndex == 101 })
		close(release["a"])
		eventually(t, "its own snapshot is there", func() bool {
			files, err := filepath.Glob(filepath.Join(dir, "snap", "*.snap"))
			return err == nil && len(files) == 2
		})
		close(release["b"])
		eventually(t, "the snapshot is restored or the group has stopped", func() bool {
			s := g.Status()
			return s.Applied == 100 || s.Failed != ""
		})
		if s := g.Status(); s.Failed != "" {
			t.Errorf("the group stopped: %s", s.Failed)
		}
	})
}

// A command that the leader hands back to a group that has stopped meanwhile ends all the same.
func TestCommandHandedBackToAStoppedGroupEnds(t *testing.T) {
	virtual(t, func(t *testing.T) {
		n, p := besideFakeLeader(t, nil)
		g, err := n.StartGroup(1, &scripted{apply: func([]byte) ([]byte, error) {
			return nil, errors.New("broken")
		}})
		if err != nil {
			t.Fatal(err)
		}
		p.lead(t, g)
		call := g.Go([]byte("x"))
		forward := p.next(t)
		p.SendRaft(1, 1, []*pb.Message{appendOf(2, 1, "a")})
		eventually(t, "the group stops", func() bool { return g.Status().Failed != "" })
		p.answer(t, forward, codeNotLeader, "")
		retiredName(t, "the command", call)
	})
}

// Commands forwarded to a node that does not run the group (yet) are answered: the asker cannot
// know otherwise, for the connection stays.
func TestForwardToAGroupThatDoesNotRunIsAnswered(t *testing.T) {
	virtual(t, func(t *testing.T) {
		_, p := besideFakeLeader(t, nil)
		payload := binary.LittleEndian.AppendUint64(nil, 42)
		payload = replica.AppendCommand(append(payload, 1), replica.Command{Data: []byte("x")})
		if err := p.Send(1, 1, 1, payload); err != nil {
			t.Fatal(err)
		}
		p.next(t) // else the asker's call and its place in the admission are lost
	})
}

// A reply that the transport refuses (here: larger than a frame) must not leave the asker waiting
// for ever.
func TestForwardedCommandEndsWhenItsReplyCannotBeSent(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		groups := map[uint64]*node.Group{}
		for id, n := range c.nodes {
			g, err := n.StartGroup(2, &scripted{apply: func([]byte) ([]byte, error) {
				return make([]byte, 65<<20), nil
			}})
			if err != nil {
				t.Fatal(err)
			}
			groups[id] = g
		}
		c.groups = groups
		c.ready()
		call := groups[c.follower()].Go([]byte("x"))
		retiredName(t, "the command", call)
	})
}

// An answer that is too large for a reply does not cost others theirs.
func TestForwardedCommandBesideOneWithAHugeAnswer(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		c.ready()
		for id, n := range c.nodes {
			g, err := n.StartGroup(2, &scripted{apply: func(command []byte) ([]byte, error) {
				if string(command) == "huge" {
					return make([]byte, 65<<20), nil
				}
				return command, nil
			}})
			if err != nil {
				t.Fatal(err)
			}
			c.groups[id] = g
		}
		c.ready()
		g := c.groups[c.follower()]
		release := node.HoldLoop(g) // the two are forwarded together
		huge, small := g.Go([]byte("huge")), g.Go([]byte("small"))
		release()
		if _, err := huge.Wait(background(t)); !errors.Is(err, node.ErrUnknown) {
			t.Errorf("a command whose answer cannot be sent: %v, want ErrUnknown", err)
		}
		if r, err := small.Wait(background(t)); err != nil || string(r.Answer) != "small" {
			t.Errorf("the command beside it: %q, %v", r.Answer, err)
		}
	})
}

// A reply to a command that an earlier process of this node has forwarded must not end a command of
// this process: it may not be in the log at all.
func TestReplyToAnEarlierProcessEndsNothing(t *testing.T) {
	virtual(t, func(t *testing.T) {
		n, g, p := underFakeLeader(t)
		g.Go([]byte("first"))
		old := p.next(t)
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		p.options.PeerListener = nil
		n = openNode(t, p.options)
		g, err := n.StartGroup(1, &scripted{})
		if err != nil {
			t.Fatal(err)
		}
		p.lead(t, g)
		call := g.Go([]byte("second"))
		p.next(t)
		p.answer(t, old, codeApplied, "first")
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		if r, err := call.Wait(ctx); err == nil {
			t.Errorf("the second command was acknowledged with the answer of the first: index %d, %q",
				r.Index, r.Answer)
		}
	})
}

// Calls that are in the inbox when the event loop panics end all the same.
func TestCallsOfATurnThatPanicsEnd(t *testing.T) {
	virtual(t, func(t *testing.T) {
		_, g, _ := underFakeLeader(t)
		var calls []node.Call
		for i := 0; g.Status().Failed == "" && i < 1_000_000; i++ {
			if i == 500 {
				node.PanicInLoop(g)
			}
			calls = append(calls, g.GoRead(nil, node.Linearizable))
		}
		ctx, cancel := context.WithTimeout(context.Background(), waitMax)
		defer cancel()
		open := 0
		for _, call := range calls {
			if _, err := call.Wait(ctx); errors.Is(err, context.DeadlineExceeded) {
				open++
			}
		}
		if open > 0 {
			t.Errorf("%d of %d reads never ended", open, len(calls))
		}
	})
}

// The memory of a call that has ended serves others, so a caller must not ask it twice.
func TestSecondWaitPanics(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.ready()
		call := c.groups[1].Go(number(1))
		if _, err := call.Wait(background(t)); err != nil {
			t.Fatal(err)
		}
		other := c.groups[1].Go(number(2))
		defer func() {
			if recover() == nil {
				t.Error("a call that has ended can be waited for again")
			}
			if _, err := other.Wait(background(t)); err != nil {
				t.Errorf("the call behind it: %v", err)
			}
		}()
		_, _ = call.Wait(background(t))
	})
}

// halfRestored is a state machine that fails when it has restored what it holds.
type halfRestored struct {
	sum
	panics bool
}

func (h *halfRestored) Restore(r io.Reader) error {
	if err := h.sum.Restore(r); err != nil {
		return err
	}
	if h.panics {
		panic("as asked")
	}
	return errors.New("as asked")
}

// The log must not be applied once more to a state machine that holds a part of a snapshot, although
// the log still has everything.
func TestLogIsNotAppliedToAHalfRestoredMachine(t *testing.T) {
	t.Parallel()
	for _, panics := range []bool{false, true} {
		t.Run(fmt.Sprintf("panics %v", panics), virtually(func(t *testing.T) {
			c := newTestCluster(t, 1, func(o *node.Options) { o.SnapshotEntries = 5 })
			c.ready()
			var want uint64
			c.within("a snapshot", func() bool {
				want = c.add(1, 1)
				return c.groups[1].Status().SnapshotIndex > 1
			})
			c.stop(1)
			n := c.open(1)
			g, err := n.StartGroup(1, &halfRestored{panics: panics})
			if err == nil {
				c.groups[1] = g
				t.Errorf("started, with a total of %d, want %d or an error", c.add(1, 0), want)
			}
			c.stop(1) // a start that has failed does not keep the node from closing
			c.start(1)
			if got := c.add(1, 0); got != want {
				t.Errorf("total %d with a machine that restores, want %d", got, want)
			}
		}))
	}
}

// A group of the catalog whose state machine panics while it restores harms no other one.
func TestRestoreThatPanicsEndsNoProcess(t *testing.T) {
	virtual(t, func(t *testing.T) {
		var broken atomic.Bool
		c := newTestCluster(t, 1, func(o *node.Options) {
			o.SnapshotEntries = 5
			o.Machines = func(uint64) (statemachine.Machine, error) {
				if broken.Load() {
					return &halfRestored{panics: true}, nil
				}
				return &sum{}, nil
			}
		})
		c.ready()
		if err := c.nodes[1].CreateGroup(background(t), 5); err != nil {
			t.Fatal(err)
		}
		c.within("a snapshot", func() bool {
			c.addTo(1, 5, 1)
			return c.nodes[1].Group(5).Status().SnapshotIndex > 1
		})
		c.stop(1)
		broken.Store(true)
		if e, _ := await(t, c.startWatched(1), node.GroupFailed); e.Group != 5 {
			t.Errorf("group %d failed, want 5: %s", e.Group, e.Detail)
		}
		c.add(1, 1)
	})
}

// A listener that a node was given belongs to it, whatever becomes of the node.
func TestListenerOfInvalidOptionsIsClosed(t *testing.T) {
	virtual(t, func(t *testing.T) {
		l := listen(t)
		if _, err := open(node.Options{PeerListener: l}); err == nil {
			t.Fatal("opened without any options")
		}
		if err := l.Close(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("the listener was open: %v", err)
		}
	})
}
