package node

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/raft/replicaid"
)

// EventKind names what has happened. The values are part of the interface: they appear in JSON.
type EventKind string

const (
	// LeaderChanged: Peer leads the group in Term; 0 = no leader is known.
	LeaderChanged EventKind = "leader_changed"
	// MembershipChanged: the configuration of the entry at Index is in force; Detail lists it.
	MembershipChanged EventKind = "membership_changed"

	// SnapshotCreated: this node has written a snapshot up to Index. Bytes is its size, Took the total time, and Stood how
	// long apply was paused.
	SnapshotCreated EventKind = "snapshot_cut"
	// SnapshotDeferred: a snapshot has been due on this node for an election timeout, and waits for the
	// reason in Detail.
	SnapshotDeferred EventKind = "snapshot_put_off"
	// SnapshotSent: Peer has made the snapshot up to Index durable.
	SnapshotSent EventKind = "snapshot_sent"
	// SnapshotReceived: the snapshot up to Index came from Peer and is durable here.
	SnapshotReceived EventKind = "snapshot_received"
	// SnapshotRestored: the state machine holds the snapshot up to Index that a leader sent.
	SnapshotRestored EventKind = "snapshot_restored"
	// SnapshotFailed: writing, sending, receiving or restoring a snapshot failed; Detail says which and
	// why. It is retried.
	SnapshotFailed EventKind = "snapshot_failed"

	// CorruptionDetected: the group's log or a snapshot of it cannot be read; Detail says where.
	CorruptionDetected EventKind = "damage_found"
	// CorruptionRepaired: the entries missing from the log up to Index were fetched from Peer.
	CorruptionRepaired EventKind = "damage_mended"
	// LogReset: this node has started a new log and rejoins as the same member, first as a learner;
	// Detail says why.
	LogReset EventKind = "log_renewed"
	// GroupFenced is not reported any more: see LogReset.
	GroupFenced EventKind = "group_fenced"
	// GroupUnfenced is not reported any more.
	GroupUnfenced EventKind = "group_unfenced"
	// DiskFull: this node accepts no commands until its disk has free space.
	DiskFull EventKind = "disk_full"
	// DiskSpaceAvailable: the disk is no longer full.
	DiskSpaceAvailable EventKind = "disk_room"
	// DiskHung: an fsync of the log has been in progress for Took; leaderships go to members with faster disks.
	DiskHung EventKind = "disk_hung"
	// DiskRecovered: the fsync that caused DiskHung has returned.
	DiskRecovered EventKind = "disk_returned"
	// SlowStage: one step of a stage took Took, which is longer than Options.SlowStage. Detail names the
	// stage: [StageApply], [StageLog] or [StageLoop].
	SlowStage EventKind = "slow_stage"

	// GroupStarted: the group has started on this node, at Term and Index.
	GroupStarted EventKind = "group_started"
	// GroupFailed: the group has stopped on this node alone; Detail says why.
	GroupFailed EventKind = "group_failed"
	// GroupStopped: the group was stopped on purpose.
	GroupStopped EventKind = "group_stopped"

	// ReplicasDiverged: the state machines of Peer and of this node have answered a command differently, or
	// have different states, at Index; Detail says what differs and what to do.
	ReplicasDiverged EventKind = "replicas_differ"

	// PeerUp: the connections to Peer are established.
	PeerUp EventKind = "peer_up"
	// PeerLost: a connection to Peer broke.
	PeerLost EventKind = "peer_lost"
	// PeerRefused: this node rejected a connection from Peer, or Peer rejects this node; Detail says
	// which, why, and what to do.
	PeerRefused EventKind = "peer_refused"
)

// The stages that a SlowStage event names in its Detail.
const (
	StageApply = "apply" // the state machine, for one step of the apply stage
	StageLog   = "log"   // one write of the log with its fsync
	StageLoop  = "loop"  // one pass of an event loop over the groups that had something to do
)

// Event is something that has happened on this node. Fields that a kind does not name are zero.
type Event struct {
	Time   time.Time     `json:"time"`
	Kind   EventKind     `json:"kind"`
	Group  uint64        `json:"group,omitempty"` // 0 = the node as a whole
	Peer   uint64        `json:"peer,omitempty"`  // the other node, or the leader
	Term   uint64        `json:"term,omitempty"`
	Index  uint64        `json:"index,omitempty"`
	Bytes  int64         `json:"bytes,omitempty"`
	Took   time.Duration `json:"took_ns,omitempty"`
	Stood  time.Duration `json:"stood_ns,omitempty"` // the part of Took in which no command was applied
	Detail string        `json:"detail,omitempty"`   // human-readable
	// Missed is how many events the subscription dropped between the previous event and this one.
	Missed uint64 `json:"missed,omitempty"`
}

// Subscription receives the events of a node from the call of Subscribe on. While its channel is full,
// events are dropped and counted, so a subscriber that does not read costs the node no memory and no
// time. The events of one group arrive in the order in which they happened.
type Subscription struct {
	// C yields the events. It is closed by Close, and when the node has closed.
	C <-chan Event

	source *events
	// mu orders the sends of the stages and keeps them from racing with the close of the channel. Sends
	// never block, so it is never held for long.
	mu struct {
		sync.Mutex
		out    chan Event
		missed uint64 // dropped since the last delivered event
		closed bool
	}
	dropped atomic.Uint64
}

// Dropped returns how many events were dropped because the channel was full.
func (s *Subscription) Dropped() uint64 { return s.dropped.Load() }

// Close ends the subscription and closes C; what is in C can still be read. It is idempotent.
func (s *Subscription) Close() {
	s.source.remove(s)
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.mu.closed {
		s.mu.closed = true
		close(s.mu.out)
	}
}

// offer gives an event to the subscriber if it has room.
func (s *Subscription) offer(e Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.closed {
		return
	}
	e.Missed = s.mu.missed
	select {
	case s.mu.out <- e:
		s.mu.missed = 0
	default:
		s.mu.missed++
		s.dropped.Add(1)
	}
}

// events delivers events to the subscriptions. Without subscriptions an event costs one atomic load.
type events struct {
	// subscriptions is replaced as a whole; nil = there are none.
	subscriptions atomic.Pointer[[]*Subscription]
	mu            struct {
		sync.Mutex
		closed bool // the node has closed; mu also guards replacing subscriptions
	}
	// peers holds the peers that were last reported as up. Only the transport's callbacks use it, and
	// they run one at a time.
	peers map[uint64]struct{}
}

// subscriptionsMax bounds what one event can cost.
const subscriptionsMax = 64

// Subscribe returns a subscription whose channel buffers the given number of events, at least 1. If the
// node has closed, or has 64 subscriptions already, the channel is closed from the start. The caller
// must close the subscription.
func (n *Node) Subscribe(buffer int) *Subscription { return n.events.add(buffer) }

// emit tells the subscribers what has happened. It never waits, and may be called from any stage.
func (n *Node) emit(e Event) { n.events.emit(e) }

// emit tells the subscribers what has happened to the group.
func (g *Group) emit(e Event) {
	e.Group = g.id
	if e.Kind == SnapshotFailed {
		g.node.files.suspect.Store(true)
	}
	g.node.events.emit(e)
}

func (v *events) emit(e Event) {
	subscriptions := v.subscriptions.Load()
	if subscriptions == nil {
		return
	}
	e.Time, e.Peer = time.Now(), replicaid.Member(e.Peer)
	for _, s := range *subscriptions {
		s.offer(e)
	}
}

// up reports that a peer is connected. If the peer was up already, its old connection broke, which is
// reported first.
func (v *events) up(peer uint64) {
	if _, was := v.peers[peer]; was {
		v.emit(Event{Kind: PeerLost, Peer: peer})
	}
	if v.peers == nil {
		v.peers = map[uint64]struct{}{}
	}
	v.peers[peer] = struct{}{}
	v.emit(Event{Kind: PeerUp, Peer: peer})
}

// lost is called when a frame for a peer may have been lost. The transport reports that for each stream
// of a broken connection, and for a full queue; only one event is emitted for each connection.
func (v *events) lost(peer uint64, connected bool) {
	if _, was := v.peers[peer]; was && !connected {
		delete(v.peers, peer)
		v.emit(Event{Kind: PeerLost, Peer: peer})
	}
}

func (v *events) add(buffer int) *Subscription {
	s := &Subscription{source: v}
	s.mu.out = make(chan Event, max(buffer, 1))
	s.C = s.mu.out
	v.mu.Lock()
	defer v.mu.Unlock()
	present := v.list()
	if v.mu.closed || len(present) >= subscriptionsMax {
		s.mu.closed = true
		close(s.mu.out)
		return s
	}
	v.replaceLocked(append(slices.Clone(present), s))
	return s
}

func (v *events) remove(s *Subscription) {
	v.mu.Lock()
	defer v.mu.Unlock()
	present := v.list()
	if i := slices.Index(present, s); i >= 0 {
		v.replaceLocked(slices.Delete(slices.Clone(present), i, i+1))
	}
}

// close ends all subscriptions. The stages must have ended.
func (v *events) close() {
	v.mu.Lock()
	v.mu.closed = true
	present := v.list()
	v.mu.Unlock()
	for _, s := range present {
		s.Close()
	}
}

func (v *events) list() []*Subscription {
	if p := v.subscriptions.Load(); p != nil {
		return *p
	}
	return nil
}

func (v *events) replaceLocked(list []*Subscription) {
	if len(list) == 0 {
		v.subscriptions.Store(nil)
		return
	}
	v.subscriptions.Store(&list)
}

// slow reports a step of a stage that has taken longer than the limit.
func (n *Node) slow(stage string, group uint64, begun time.Time) {
	if took := time.Since(begun); took > n.options.SlowStage {
		n.emit(Event{Kind: SlowStage, Group: group, Took: took, Detail: stage})
	}
}
