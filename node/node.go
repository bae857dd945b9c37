package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"sync"

	"github.com/connectraft/connect/internal/raft/clocks"
	"github.com/connectraft/connect/internal/raft/diskspace"
	"github.com/connectraft/connect/internal/raft/divergence"
	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/generation"
	"github.com/connectraft/connect/internal/raft/replicaid"
	"github.com/connectraft/connect/internal/system/logqueue"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/transport"
	"github.com/connectraft/connect/wal"
)

// readyChannelSize is the capacity of the Ready channel. The event loops stop collecting Readys before
// it is full.
const readyChannelSize = 4096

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
	workers   []*worker
	ready     chan drive.Ready // the Ready channel
	logWriter *logWriter
	pool      *pool // runs the apply stages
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

// Open locks the data directory, recovers the log and starts listening for peers. Nothing is replicated
// before StartGroup.
func Open(options Options) (*Node, error) {
	o := options.withDefaults()
	if err := o.validate(); err != nil {
		return nil, errors.Join(err, o.closeListener())
	}
	var endLog func()
	o.Logger, endLog = logqueue.Protect(o.Logger)
	n, err := open(o)
	if err != nil {
		endLog()
		return nil, err
	}
	n.flushLog = endLog
	return n, nil
}

// open is Open after the defaults are filled in and validated.
func open(o Options) (*Node, error) {
	n := &Node{options: o, log: replicaid.Logger(o.Logger).With("node", o.ID), peerReadSlots: make(chan struct{}, peerReadsMax),
		observation: observe(o.Observer)}
	n.ready, n.pool = make(chan drive.Ready, readyChannelSize), newPool()
	n.stopping, n.done = make(chan struct{}), make(chan struct{})
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.directory.node = n
	n.drive = &drive.Node{Options: n.driveOptions(), Log: n.log, Clock: clocks.New(o.readClocks), Process: process{n},
		Directory: &n.directory, Peers: drive.NewPeers(rand.Uint64()), Forwards: newRequests[drive.SentBatch](),
		Memory: drive.Memory{Full: o.Memory.Full, Frees: o.Frees, Allocates: o.Allocates,
			Reserve: o.Memory.Reserve, Unreserve: o.Memory.Unreserve}, Responses: o.Responses}
	if err := n.openStorage(); err != nil {
		n.cancel()
		return nil, errors.Join(fmt.Errorf("node %d: %w", o.ID, n.withRemedy(err)), o.closeListener())
	}
	n.inflight.limit(o.NodeInflightCommands, o.NodeInflightBytes)
	n.forwarded.limit(o.NodeInflightCommands, o.NodeInflightBytes)
	n.control, n.registry, n.membershipLoop, n.reconciler = newControl(n), newRegistry(n), newMembershipLoop(n), newGroupReconciler(n)
	n.programs, n.rejoiner, n.divergence, n.addressUpdater = newPrograms(n), newRejoiner(n), divergence.NewDetector(o.Commands), newAddressUpdater(n)
	n.workers = newWorkers(n)
	n.logWriter, n.space, n.slowWatch = newLogWriter(n), newSpaceManager(n), newSlowWatch(n)
	if err := n.openTransport(); err != nil {
		return nil, errors.Join(err, n.closeStorage())
	}
	n.drive.Network = n.transport
	for _, w := range n.workers {
		go w.run()
	}
	go n.logWriter.run()
	go n.reconciler.run()
	n.background.Go(n.addressUpdater.run)
	n.background.Go(n.membershipLoop.run)
	n.background.Go(func() { n.divergence.Run(n.ctx, n.eachDivergenceGroup) })
	n.background.Go(n.watchFiles)
	n.background.Go(func() { n.space.Monitor(n.ctx) })
	n.background.Go(func() { n.space.Reclaim(n.ctx) })
	n.background.Go(n.slowWatch.run)
	n.background.Go(func() { o.Memory.Run(n.ctx) })
	n.transport.Start()
	n.starting.Go(n.rejoiner.run)
	n.background.Go(func() { n.programs.wait(context.Background()) }) // start the timeout now, not at the first command
	return n, nil
}

// openStorage opens the snapshots and the log.
func (n *Node) openStorage() (err error) {
	// Leave a directory untouched if a restore or recovery of it is unfinished.
	if _, err := generation.Read(n.options.Dir); err != nil {
		return err
	}
	if err := n.checkUnlocked(); err != nil {
		return fmt.Errorf("open the log: %w", err)
	}
	if n.snaps, err = snap.Open(n.path(snapDir), snap.Options{Logger: n.log}); err != nil {
		return fmt.Errorf("open the snapshots: %w", err)
	}
	if err = n.drive.OpenLog(n.hasPeers()); errors.Is(err, wal.ErrDiskFull) && n.removeUnfinished() {
		err = n.drive.OpenLog(n.hasPeers())
	}
	if err != nil {
		return errors.Join(n.explainOpenError(err), n.directory.unlock(), n.snaps.Close())
	}
	err = n.snaps.RemoveUnfinished() // this process holds the log's lock now, so their writer is gone
	if check := n.options.CheckStorage; err == nil && check != nil {
		err = check(n.wal(), n.snaps)
	}
	if err != nil {
		return errors.Join(err, n.closeStorage())
	}
	return nil
}

func (n *Node) openTransport() error {
	self, _ := n.options.member(n.options.ID)
	listener := n.options.PeerListener
	if listener == nil {
		var err error
		if listener, err = net.Listen("tcp", self.Address); err != nil {
			return fmt.Errorf("node %d: listen for peers: %w", n.options.ID, err)
		}
	}
	t, err := transport.New(transport.Options{
		ClusterID:   n.options.ClusterID,
		NodeID:      n.id(),
		Address:     self.Address,
		Listener:    listener,
		Dial:        n.options.PeerDial,
		TLS:         n.options.PeerTLS,
		TLSOptional: n.options.PeerTLSOptional,
		Handler:     handler{n},
		Logger:      n.options.Logger,

		SnapshotRate: max(0, n.options.SnapshotRate),
	})
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	t.SetIdentity(n.drive.Identity().Handshake())
	for _, m := range slices.Concat(n.options.Members, n.options.Others) {
		t.SetPeer(m.ID, m.Address)
	}
	n.transport = t
	return nil
}

// StartGroup starts a group with its state machine. A group that is new to this node's log starts with
// Options.Members as its voters. The machine must be in its initial state, and belongs to the node from
// now on. Starting can require the other members; until it is done, calls fail at once with ErrNoLeader.
// [Group.Ready] reports when the group serves.
//
// Only the members that have bootstrapped the cluster, and still have that log, vote from the start. A member that was added later
// or has lost its disk joins afterwards. If those are half of Options.Members or more, a further group elects no leader: use
// [Node.CreateGroup] instead.
func (n *Node) StartGroup(id uint64, machine statemachine.Machine) (*Group, error) {
	if machine == nil {
		return nil, fmt.Errorf("node %d: start group %d: machine = nil: want a state machine",
			n.options.ID, id)
	}
	g := n.newGroup(id, machine, n.initialMembers())
	if err := n.startNew(g); err != nil {
		return nil, err
	}
	return g, nil
}

// startNew registers a group and starts it.
func (n *Node) startNew(g *Group) error {
	err := n.register(g)
	if err == nil {
		err = g.launch()
		g.starting.Done()
		n.starting.Done()
	}
	if err != nil {
		return fmt.Errorf("node %d: start group %d: %w", n.options.ID, g.id, n.withRemedy(err))
	}
	return nil
}

// register registers a group that is about to start. The caller must call Done on n.starting and
// g.starting.
func (n *Node) register(g *Group) error {
	n.registerMu.Lock()
	defer n.registerMu.Unlock()
	if n.drive.Closing.Load() {
		return ErrClosed
	}
	if err := n.Err(); err != nil {
		return err
	}
	if !n.groups.add(g) {
		return errors.New("it runs already")
	}
	n.starting.Add(1)
	g.starting.Add(1)
	return nil
}

// runOnLogWriter runs work on the log writer and waits for it.
func (n *Node) runOnLogWriter(work func() error) error {
	result := make(chan error, 1)
	n.logWriter.maintenance.put(func() { result <- work() })
	return n.await(result)
}

// await waits for a result from the log writer, or for the node to close or fail.
func (n *Node) await(result <-chan error) error {
	select {
	case err := <-result:
		return err
	case <-n.logWriter.exited:
		return ErrClosed
	case <-n.done:
		return n.err
	}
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
	for _, w := range n.workers {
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
