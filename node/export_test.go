package node

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/clocks"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/engine/rollout"
	"github.com/connectraft/connect/transport"
)

// Virtual runs the body of a test on a virtual clock, in parallel with other tests.
func Virtual(t *testing.T, body func(t *testing.T)) {
	t.Parallel()
	synctest.Test(t, body)
}

// Virtually is Virtual for the body of a subtest.
func Virtually(body func(t *testing.T)) func(t *testing.T) {
	return func(t *testing.T) { Virtual(t, body) }
}

// Skew is what is wrong with the clocks of a node, in ns.
type Skew struct {
	Passed    atomic.Int64 // time that has passed on both clocks beside the real one
	Ahead     atomic.Int64 // how far the wall clock is ahead
	Suspended atomic.Int64 // time that the monotonic clock has missed
}

// Distort gives a node clocks with a skew.
func (s *Skew) Distort(o *Options) {
	read := machineClocks()
	o.readClocks = func() clocks.Reading {
		r, passed := read(), s.Passed.Load()
		return clocks.Reading{Wall: r.Wall + passed + s.Suspended.Load() + s.Ahead.Load(), Mono: r.Mono + passed}
	}
}

// DelaySyncs makes each sync of a node's log seem to take the time that delay returns, by advancing the log's clock with each
// reading. A sync cannot really wait on the virtual clock, which stands still while another goroutine waits for the log's mutex.
func DelaySyncs(o *Options, delay func() time.Duration) {
	var ahead atomic.Int64
	o.logClock = func() time.Time { return time.Now().Add(time.Duration(ahead.Add(int64(delay())))) }
}

// OpenWithDirectLog is Open, but a step that logs waits until the logger returns.
func OpenWithDirectLog(o Options) (*Node, error) {
	n, err := open(o.withDefaults())
	if err == nil {
		n.flushLog = func() {}
	}
	return n, err
}

// PanicInLoop makes the event loop panic in a turn of g.
func PanicInLoop(g *Group) {
	g.drive.Do(func(*replica.Replica) { panic("as asked") })
}

// Waiting returns how many callers wait for room in g.
func Waiting(g *Group) int64 { return g.admission.group.waiting.Load() }

// HoldLoop stops the event loop of g until the returned function is called.
func HoldLoop(g *Group) (release func()) {
	held, done := make(chan struct{}), make(chan struct{})
	g.drive.Do(func(*replica.Replica) {
		close(held)
		<-done
	})
	<-held
	return sync.OnceFunc(func() { close(done) })
}

// WaitingForNode returns how many callers wait for room in n, in whatever group.
func WaitingForNode(n *Node) int64 { return n.inflight.waiting.Load() }

// HoldLog stops the log writer of n until the returned function is called.
func HoldLog(n *Node) (release func()) {
	held, done := make(chan struct{}), make(chan struct{})
	n.logWriter.maintenance.put(func() {
		close(held)
		<-done
	})
	<-held
	return sync.OnceFunc(func() { close(done) })
}

// Rouse ends the rest of g as its leader would, which is then taken to know.
func Rouse(g *Group) { g.drive.Wake(g.Leader()) }

// Campaign has g stand for election now.
func Campaign(g *Group) {
	g.drive.Do(func(core *replica.Replica) { _ = core.Campaign() })
}

// HoldElection is HoldLoop, but the same turn goes on with an election.
func HoldElection(g *Group) (campaign func() error) {
	held, goOn, result := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	g.drive.Do(func(core *replica.Replica) {
		defer close(result) // also when raft panics
		close(held)
		<-goOn
		result <- core.Campaign()
	})
	<-held
	return func() error {
		close(goOn)
		return <-result
	}
}

// HoldMachine stops the apply stage of g, as a state machine does that does not return, until the returned
// function is called.
func HoldMachine(g *Group) (release func()) {
	held, done := make(chan struct{}), make(chan struct{})
	r := holdingRead{sync.OnceFunc(func() {
		close(held)
		<-done
	})}
	g.tasks.put(drive.Task{Reads: []replica.ReadRound{{Reads: []replica.Read{r}}}})
	<-held
	return sync.OnceFunc(func() { close(done) })
}

// holdingRead holds up the stage that asks it whether its waiter has left.
type holdingRead struct{ hold func() }

func (r holdingRead) Freshness() replica.Freshness { return replica.Freshness{} }

func (r holdingRead) Withdrawn() bool {
	r.hold()
	return false
}

// FillDisk has n believe that its log has no room, until the next append.
func FillDisk(n *Node) { n.drive.SetWaitingForSpace(true) }

// BreakLog has every append from now on fail.
func BreakLog(n *Node) {
	_ = n.logWriter.do(func() error { return n.wal().Close() })
}

// Ticks returns how often the clock of a node has ticked.
func Ticks(n *Node) int64 { return n.drive.Peers.Ticks() }

// LoggedGroups returns the groups that the log has something of.
func LoggedGroups(n *Node) []uint64 { return n.wal().Groups() }

// ForgetNothing makes every further removal of a group stop before the log has forgotten it.
func ForgetNothing(n *Node) { n.reconciler.forget = func(uint64) error { return ErrClosed } }

// ForgetReady makes g what it was before its first read was answered.
func ForgetReady(g *Group) {
	done := make(chan struct{})
	g.drive.Do(func(core *replica.Replica) {
		g.drive.CaughtUp.Store(false)
		core.Read([]replica.Read{holdingRead{func() {}}})
		close(done)
	})
	<-done
}

// BeginReceiving has g receive its own newest snapshot as if a peer sent it. Half of it has come when it
// returns; the rest comes with finish, unless g takes no more, and finish returns how it ended.
func BeginReceiving(g *Group) (finish func() error) {
	m, b := NewestSnapshot(g)
	body, peer := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		err := g.snapshots.receive(context.Background(), 2, &pb.Message{Term: m.GetMetadata().Term, Snapshot: m},
			int64(len(b)), body)
		_ = body.Close() // always nil; the peer may still write
		ended <- err
	}()
	half := len(b) / 2
	_, _ = peer.Write(b[:half])
	return func() error {
		_, err := io.Copy(peer, bytes.NewReader(b[half:]))
		if errors.Is(err, io.ErrClosedPipe) {
			err = nil
		}
		if err = cmp.Or(err, peer.Close()); err != nil {
			return err
		}
		return <-ended
	}
}

// DurableCommit is the commit index that the log of g begins with after a power cut.
func DurableCommit(g *Group) uint64 { return g.drive.RaftLog().State().Commit }

// RefusedAsRemoved reports whether a member has refused n because it has seen it leave.
func RefusedAsRemoved(n *Node, member uint64) bool {
	return slices.ContainsFunc(n.transport.Stats(), func(p transport.PeerStats) bool {
		return replicaid.Same(p.ID, member) && n.rejections.saysRemoved(p.ID)
	})
}

// WasToldOfRemoval reports whether a member has told g who the members are, without this node.
func WasToldOfRemoval(g *Group) bool {
	gone := g.drive.Removal.Evidence()
	return gone != nil && gone.Told
}

// NewestSnapshot returns the newest snapshot of g as raft names it, and its file.
func NewestSnapshot(g *Group) (*pb.Snapshot, []byte) {
	m, err := g.drive.Snapshots.ForPeers()
	if err != nil {
		panic(err)
	}
	file, err := g.node.snaps.OpenFile(g.id, m.GetMetadata().GetIndex())
	if err != nil {
		panic(err)
	}
	defer file.Close()
	b, err := io.ReadAll(file)
	if err != nil {
		panic(err)
	}
	return m, b
}

// ReplaceSnapshot has another file take the place of the newest snapshot of g, as one does that a peer sends twice: with the same
// state, and other bytes.
func ReplaceSnapshot(g *Group) error {
	old, err := g.node.snaps.Load(g.id, g.Status().SnapshotIndex)
	if err != nil {
		return err
	}
	w, err := g.node.snaps.Create(old.Meta())
	if err == nil {
		_, err = io.Copy(w, old)
	}
	if err == nil {
		_, err = w.Write([]byte("more")) // no machine reads it
	}
	if err == nil {
		_, err = w.Commit()
	}
	return cmp.Or(err, old.Close())
}

// Replicas returns how many replicas the members of a group have in it.
func Replicas(g *Group) int { return len(drive.AllIDs(g.drive.Applier.Membership().ConfState)) }

// UsesNewestFormat reports whether the applied state of g has the format level of this release.
func UsesNewestFormat(g *Group) bool { return g.drive.Format() == rollout.NewestFormat }
