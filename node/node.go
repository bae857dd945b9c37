package node

import (
	"context"
	"errors"
	"log/slog"
	"sync"

	"github.com/connectraft/connect/internal/raft/diskspace"
	"github.com/connectraft/connect/internal/raft/divergence"
	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/transport"
	"github.com/connectraft/connect/wal"
)

// Node hosts the groups of one process over one log, one snapshot store and one transport.
type Node struct {
	options       Options
	log           *slog.Logger
	flushLog      func() // writes the log lines that are still queued
	snaps         *snap.Store
	transport     *transport.Transport
	drive         *drive.Node
	peerReadSlots chan struct{} // semaphore for the disk reads that serve peers
	startupBatch  startupBatch
	control       *control
	reconciler    *groupReconciler
	rejoiner      *rejoiner
	space         *diskspace.Manager
	divergence    *divergence.Detector
	directory     directory
	files         fileWatch
	events        events
	groups        groupTable

	observation observation
	slowWatch   *slowWatch

	stages
	budgets
	peerState
	callPools
	lifecycle
}

// stages are the goroutines that a command passes through.
type stages struct {
	eventLoops []*eventLoop
	ready      chan drive.Ready // the Ready channel
	logWriter  *logWriter
	pool       *pool // runs the apply stages
}

// budgets bound the commands that all groups together have accepted and not finished.
type budgets struct {
	inflight  budget
	forwarded budget // for commands that other nodes forward
}

// peerState holds what a node knows about the other nodes.
type peerState struct {
	registry       *registry       // their addresses
	membershipLoop *membershipLoop // keeps the registry up to date
	addressUpdater *addressUpdater // tells them this node's new addresses
	refusals       refusals        // why they refuse this node
	programs       *programs       // which commands they know
}

// callPools recycles the memory of finished calls.
type callPools struct {
	signals sync.Pool // channels
	calls   sync.Pool // calls that nothing refers to any more
}

// lifecycle coordinates the start, the shutdown and the failure of a node.
type lifecycle struct {
	// registerMu is held while a group is registered, so that no group is registered once Close has begun.
	registerMu sync.Mutex
	starting   sync.WaitGroup // starting groups and the rejoiner, which need the log writer
	background sync.WaitGroup // transfers and snapshots
	ctx        context.Context
	cancel     context.CancelFunc
	stopping   chan struct{} // closed when the node begins to close
	closeOnce  sync.Once
	closeErr   error

	failOnce sync.Once
	done     chan struct{} // closed when the node has failed
	err      error         // why it failed; written before done is closed
}

// Group returns the running group with that id, or nil if there is none.
func (n *Node) Group(id uint64) *Group { return n.groups.get(id) }

// Groups returns the running groups, sorted by id.
func (n *Node) Groups() []*Group { return n.groups.list() }

// Incarnation returns the random number that was chosen when this node's data directory was created. It
// distinguishes the node from others that have used the same id.
func (n *Node) Incarnation() uint64 { return n.wal().Identity().Incarnation }

// wal returns the node's current log.
func (n *Node) wal() *wal.Log { return n.drive.Wal() }

// LogStats returns statistics of the log.
func (n *Node) LogStats() wal.Stats { return n.wal().Stats() }

// DiskFull reports whether this node's disk is full. The node then accepts no commands, or only small ones (see
// [Node.DiskShortage]), and leads a group only if no other member can.
func (n *Node) DiskFull() bool { return n.drive.Disk.RejectsWrites() }

// MemoryFull reports whether this node or another member is near its memory limit: see [ErrMemoryFull].
func (n *Node) MemoryFull() bool { return n.drive.MemoryFullAt() != 0 }

// Done is closed when the node has failed; Err says why.
func (n *Node) Done() <-chan struct{} { return n.done }

// Err returns why the node failed, nil while Done is open.
func (n *Node) Err() error {
	select {
	case <-n.done:
		return n.err
	default:
		return nil
	}
}

// fail stops the node after its log has failed. Nothing more is acknowledged, and every group stops
// sending, so that the other members elect new leaders.
func (n *Node) fail(err error) {
	n.failOnce.Do(func() {
		n.err = err
		n.log.Error("node failed", "error", err)
		n.drive.Failed.Store(true)
		close(n.done)
		for _, g := range n.Groups() {
			g.drive.Fail(err)
		}
	})
}

// Close stops the node. Commands that are not finished end with ErrClosed or ErrUnknown. It is
// idempotent, and returns when every goroutine has ended and every file is closed.
func (n *Node) Close() error {
	n.closeOnce.Do(func() { n.closeErr = n.close() })
	return n.closeErr
}

func (n *Node) close() error {
	n.registerMu.Lock() // no group starts any more
	n.drive.Closing.Store(true)
	n.registerMu.Unlock()
	close(n.stopping)
	n.cancel()
	n.inflight.close()
	for _, g := range n.Groups() {
		g.admission.close()
	}
	err := n.transport.Close()
	<-n.reconciler.ended
	n.starting.Wait()
	for _, w := range n.eventLoops {
		close(w.stop)
		<-w.exited
	}
	close(n.ready)
	<-n.logWriter.exited
	for _, g := range n.Groups() {
		g.closeApply()
	}
	n.pool.close()
	n.background.Wait()
	n.drive.CloseForwards()
	for _, g := range n.Groups() {
		g.drive.Close() // the event loop has ended, so this goroutine owns its state now
	}
	n.events.close()
	for _, g := range n.Groups() {
		err = errors.Join(err, g.closeState())
	}
	err = errors.Join(err, n.closeStorage())
	n.flushLog()
	return err
}

// handler receives the frames and events of the transport.
type handler struct{ node *Node }

var (
	_ transport.Handler          = handler{}
	_ transport.HandshakeHandler = handler{}
	_ transport.Admitter         = handler{}
	_ transport.RefusalHandler   = handler{}
)

func (h handler) PeerLost(peer uint64) {
	h.node.events.lost(peer, h.node.incarnationOf(peer) != 0)
	h.node.drive.FailForwards(peer)
	h.node.control.peerDisconnected(peer)
	h.node.groups.each(func(g *Group) { g.drive.PeerDisconnected(peer) })
}

func (h handler) PeerUp(peer, _ uint64) {
	h.node.events.up(peer)
	h.node.drive.SendHeartbeat(peer) // before any vote, which could make the peer leader
	h.node.programs.announce(peer)
	h.node.refusals.lifted(peer)
	h.node.membershipLoop.kick()
}

// peer returns what the transport knows of a peer.
func (n *Node) peer(id uint64) transport.PeerStats {
	for _, p := range n.transport.Stats() {
		if p.ID == id {
			return p
		}
	}
	return transport.PeerStats{}
}
