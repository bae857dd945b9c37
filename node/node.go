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
	"sync/atomic"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/operate/generation"
	"github.com/connectraft/connect/internal/raft/clocks"
	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/lifeid"
	"github.com/connectraft/connect/internal/system/logqueue"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/transport"
	"github.com/connectraft/connect/wal"
)

// readyChannelSize is the capacity of the Ready channel. Loops stop collecting before it is full.
const readyChannelSize = 4096

// Node hosts the groups of one process over one log, one snapshot store and one transport.
type Node struct {
	options      Options
	log          *slog.Logger
	flushLog     func() // writes what waits in the log
	snaps        *snap.Store
	transport    *transport.Transport
	drive        *drive.Node
	fetches      chan struct{} // one token for each read for a damaged peer
	startupBatch startupBatch
	control      *control
	reconciler   *groupReconciler
	door         *door
	renewal      renewal
	events       events
	groups       groupTable

	generation  atomic.Pointer[generation.ID] // of the cluster that the data directory belongs to
	observation observation

	stages
	budgets
	others
	spares
	lifecycle
}

// stages are what a command passes on its way.
type stages struct {
	workers  []*worker
	ready    chan drive.Ready // the Ready channel
	appender *appender
	pool     *pool // runs the apply stages
}

// budgets bound what all groups have accepted and not finished.
type budgets struct {
	inflight  budget
	forwarded budget // the same of what other nodes forward
}

// others is what a node knows of the other ones.
type others struct {
	registry       *registry       // where they are
	membershipLoop *membershipLoop // keeps that up to date
	refusals       refusals        // of this node, by them
	programs       *programs       // which commands they know
	lives          lives           // of the cluster, that they belong to and this node does not
}

// spares is the memory of calls that have ended, for the next ones.
type spares struct {
	signals sync.Pool // channels
	calls   sync.Pool // calls that nothing else holds
}

// lifecycle is how a node begins, ends and fails.
type lifecycle struct {
	// claims is held while a group is taken in, so that none is once the node closes.
	claims     sync.Mutex
	starting   sync.WaitGroup // groups that begin, and the door: they need the log writer
	background sync.WaitGroup // transfers and snapshots
	ctx        context.Context
	cancel     context.CancelFunc
	stopping   chan struct{} // closed when the node begins to close
	closeOnce  sync.Once
	closeErr   error

	failOnce sync.Once
	done     chan struct{} // closed when the node has failed
	err      error         // why; written before done is closed
}

// Open takes the data directory, recovers the log and begins to listen to its peers. Nothing is
// replicated before StartGroup.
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

// open is Open with options that are complete.
func open(o Options) (*Node, error) {
	n := &Node{options: o, log: lifeid.Logger(o.Logger).With("node", o.ID), fetches: make(chan struct{}, fetchesAtOnce),
		observation: observe(o.Observer)}
	n.ready, n.pool = make(chan drive.Ready, readyChannelSize), newPool()
	n.stopping, n.done = make(chan struct{}), make(chan struct{})
	n.ctx, n.cancel = context.WithCancel(context.Background())
	log, err := n.openStorage()
	if err != nil {
		n.cancel()
		return nil, errors.Join(fmt.Errorf("node %d: %w", o.ID, err), o.closeListener())
	}
	n.inflight.limit(o.NodeInflightCommands, o.NodeInflightBytes)
	n.forwarded.limit(o.NodeInflightCommands, o.NodeInflightBytes)
	n.drive = &drive.Node{Options: n.driveOptions(), Log: n.log, Clock: clocks.New(o.readClocks),
		Process: process{n}, Peers: drive.NewPeers(rand.Uint64()), Forwards: newRequests[drive.Forward]()}
	n.drive.BeginLife(log)
	if lost := n.renewal.lostLog; lost != nil {
		_ = n.drive.EndLife(0, lost)
	}
	n.control, n.registry, n.membershipLoop, n.reconciler = newControl(n), newRegistry(n), newMembershipLoop(n), newGroupReconciler(n)
	n.programs, n.door = newPrograms(n), newDoor(n)
	n.workers = newWorkers(n)
	n.appender = newAppender(n)
	if err := n.openTransport(); err != nil {
		return nil, errors.Join(err, n.wal().Close(), n.renewal.unlock(), n.snaps.Close())
	}
	n.drive.Network = n.transport
	for _, w := range n.workers {
		go w.run()
	}
	go n.appender.run()
	go n.reconciler.run()
	n.background.Go(n.membershipLoop.run)
	n.transport.Start()
	n.starting.Go(n.door.run)
	n.background.Go(func() { n.programs.wait(context.Background()) }) // start to wait now, not at the first command
	return n, nil
}

func (n *Node) openTransport() error {
	if err := n.openGeneration(); err != nil {
		return errors.Join(fmt.Errorf("node %d: %w", n.options.ID, err), n.options.closeListener())
	}
	self, _ := n.options.member(n.options.ID)
	listener := n.options.PeerListener
	if listener == nil {
		var err error
		if listener, err = net.Listen("tcp", self.Address); err != nil {
			return fmt.Errorf("node %d: listen for peers: %w", n.options.ID, err)
		}
	}
	t, err := transport.New(transport.Options{
		ClusterID:   n.generation.Load().Identity(n.options.ClusterID),
		NodeID:      n.id(),
		Incarnation: n.wal().Identity().Incarnation,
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
	for _, m := range slices.Concat(n.options.Members, n.options.Others) {
		t.SetPeer(m.ID, m.Address)
	}
	n.transport = t
	return nil
}

// StartGroup starts a group with its state machine. A group that is new to this node's log begins
// with the members of the options as its voters. The machine must be in its initial state, and
// belongs to the node from now on. Calls before the group has begun, which can need the other
// members, end with ErrNoLeader at once; [Group.Ready] tells when it serves.
//
// Those voters are the members with the logs that they first had. So once a majority of them has
// had new disks, a further group can only be made by [Node.CreateGroup].
func (n *Node) StartGroup(id uint64, machine statemachine.Machine) (*Group, error) {
	if machine == nil {
		return nil, fmt.Errorf("node %d: start group %d: machine = nil: want a state machine",
			n.options.ID, id)
	}
	g := n.newGroup(id, machine, n.firstMembers())
	if err := n.startNew(g); err != nil {
		return nil, err
	}
	return g, nil
}

// startNew takes a group in and begins it.
func (n *Node) startNew(g *Group) error {
	err := n.claim(g)
	if err == nil {
		err = g.launch()
		g.starting.Done()
		n.starting.Done()
	}
	if err != nil {
		return fmt.Errorf("node %d: start group %d: %w", n.options.ID, g.id, err)
	}
	return nil
}

// claim takes a group in that is to begin. Its caller ends both waits for starting groups.
func (n *Node) claim(g *Group) error {
	n.claims.Lock()
	defer n.claims.Unlock()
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

// onLog runs work on the log writer and waits for it.
func (n *Node) onLog(work func() error) error {
	result := make(chan error, 1)
	n.appender.upkeep.put(func() { result <- work() })
	return n.await(result)
}

// await waits for something that the log writer does.
func (n *Node) await(result <-chan error) error {
	select {
	case err := <-result:
		return err
	case <-n.appender.ended:
		return ErrClosed
	case <-n.done:
		return n.err
	}
}

// Group returns a running group, nil when there is none of that id.
func (n *Node) Group(id uint64) *Group { return n.groups.get(id) }

// Groups returns the running groups, by id.
func (n *Node) Groups() []*Group { return n.groups.list() }

// Incarnation is the number that was drawn when this node's data directory was made. It tells the
// node from others that came under its id.
func (n *Node) Incarnation() uint64 { return n.wal().Identity().Incarnation }

// wal returns the log of this node's life.
func (n *Node) wal() *wal.Log { return n.drive.Wal() }

// LogStats returns figures of the log.
func (n *Node) LogStats() wal.Stats { return n.wal().Stats() }

// DiskFull reports whether this node takes no commands, and leads no group if another one can, because its disk is full.
func (n *Node) DiskFull() bool { return n.drive.Disk.Refuses() }

// Done is closed when the node cannot go on; Err says why.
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

// fail stops the node after its log has failed: nothing is acknowledged any more, and every group
// falls silent, so that others lead.
func (n *Node) fail(err error) {
	n.failOnce.Do(func() {
		n.err = err
		n.log.Error("node failed", "err", err)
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
	n.claims.Lock() // no group starts any more
	n.drive.Closing.Store(true)
	n.claims.Unlock()
	close(n.stopping)
	n.cancel()
	n.inflight.end()
	for _, g := range n.Groups() {
		g.admission.end()
	}
	err := n.transport.Close()
	<-n.reconciler.ended
	n.starting.Wait()
	for _, w := range n.workers {
		close(w.stop)
		<-w.ended
	}
	close(n.ready)
	<-n.appender.ended
	for _, g := range n.Groups() {
		g.closeApply()
	}
	n.pool.close()
	n.background.Wait()
	n.drive.CloseForwards()
	for _, g := range n.Groups() {
		g.drive.Close() // the event loop has ended: what is its own is this goroutine's now
	}
	n.events.close()
	for _, g := range n.Groups() {
		err = errors.Join(err, g.closeState())
	}
	err = errors.Join(err, n.snaps.Close(), n.wal().Close(), n.renewal.unlock())
	n.flushLog()
	return err
}

// handler takes what the transport receives.
type handler struct{ node *Node }

var (
	_ transport.Handler        = handler{}
	_ transport.LifeHandler    = handler{}
	_ transport.Admitter       = handler{}
	_ transport.RefusalHandler = handler{}
)

func (h handler) HandleRaft(from, group uint64, messages []*pb.Message) {
	if g := h.node.Group(group); g != nil {
		g.post(drive.Mail{Kind: drive.MailMessages, From: from, Messages: messages})
	}
}

func (h handler) HandleRequest(from, group uint64, kind transport.Kind, payload []byte) {
	n := h.node
	var err error
	switch kind {
	case drive.KindForward, drive.KindPass:
		err = n.drive.HearForward(n.driven(group), group, from, kind, payload)
	case drive.KindQuery:
		err = n.drive.HearQuery(n.driven(group), group, from, payload)
	case drive.KindReply:
		err = n.drive.HearReply(from, payload)
	case kindControl, kindAnswer:
		err = n.control.handle(from, group, kind, payload)
	case drive.KindFetch, drive.KindEntries, drive.KindAskTerm, drive.KindTerm, drive.KindAskSnapshot:
		if g := n.driven(group); g != nil {
			err = g.HearStartup(from, kind, payload)
		}
	case drive.KindQuiesce, drive.KindWake, drive.KindBeat:
		err = n.drive.Hear(from, kind, payload, n.driven)
	default:
		err = fmt.Errorf("node: frame of unknown kind %d", kind)
	}
	if err != nil {
		n.log.Warn("request dropped", "from", from, "group", group, "err", err)
	}
}

func (h handler) PeerLost(peer uint64) {
	h.node.events.lost(peer, h.node.incarnationOf(peer) != 0)
	h.node.drive.LoseForwards(peer)
	h.node.control.lost(peer)
	h.node.groups.each(func(g *Group) { g.drive.LosePeer(peer) })
}

func (h handler) PeerUp(peer, _ uint64) {
	h.node.events.up(peer)
	h.node.drive.Beat(peer) // before any vote, which may make a leader of the peer
	h.node.programs.tell(peer)
	h.node.refusals.lifted(peer)
	h.node.lives.forget(peer)
	h.node.membershipLoop.kick()
}
