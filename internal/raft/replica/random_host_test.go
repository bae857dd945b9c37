package replica_test

import (
	"io"
	"log"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/clocks"
	"github.com/connectraft/connect/internal/raft/replica"
)

// host is one machine with a member of the group, or one that is to join. It does what package node does around
// the core: a log writer and an apply stage take over what Ready hands out, and work it off in order.
type host struct {
	*trial
	id     uint64
	core   *replica.Replica // nil while the machine is down
	disk   disk
	clock  *clocks.Clock
	missed int64 // by the monotonic clock, which stands still during a suspension

	// For so many ticks the machine has no power, its disk takes nothing, or it stands still.
	down, slow, asleep int
	ticked             bool
	hung               int  // ticks for which something has waited for the disk
	removed            bool // it was told that it is no member any more
	leaves             int  // ticks until an operator switches it off for ever, 0 = that is not planned
	off                bool
	doomed             bool // its power fails after this event
	changed            bool // it has applied a change of the members in this event

	// What a power cut takes away.
	lives     uint64
	began     int64           // when this life did
	unwritten []replica.Ready // for the log writer
	stage     []func()        // what the apply stage has to do
	restoring int             // snapshots among that
	state     state           // of the state machine
	parked    []replica.ReadRound
	waits     replica.Deferrable
	kept      []keptAck
}

// state is what a state machine or its snapshot stands for: the log up to an index.
type state struct {
	index, term uint64
	version     uint64 // index of the last change of the members
	members     *pb.ConfState
}

// keptAck is an acknowledgement that the core does not need before the next event.
type keptAck struct {
	appended bool // else applied
	give     func()
}

// addHost adds a machine, with the members that the group begins with or an empty log.
func (t *trial) addHost(first *pb.ConfState) *host {
	h := &host{trial: t, id: uint64(len(t.hosts) + 1), disk: newDisk(first)}
	h.clock = clocks.New(func() clocks.Reading {
		return clocks.Reading{Wall: int64(24*time.Hour) + t.now, Mono: int64(time.Hour) + t.now - h.missed}
	})
	t.hosts = append(t.hosts, h)
	t.checks.joined[h.id] = first != nil
	h.begin()
	return h
}

// begin starts a life of the member on what its disk has.
func (h *host) begin() {
	h.lives++
	h.began = h.trial.now
	h.state = h.disk.begins()
	core, err := replica.New(replica.Config{Group: 1, ID: h.id, ElectionTicks: h.plan.election,
		HeartbeatTicks: h.plan.heartbeat, Storage: storage{h.disk.log, h}, Applied: h.state.index,
		Version: h.state.version, EntryBytes: h.plan.entryBytes, InflightBytes: h.plan.inflightBytes,
		AppendsAhead: h.plan.appendsAhead, Lease: time.Duration(int64(h.plan.election-2) * randomTick),
		Bootstrapped: h.lives == 1 && h.disk.last() != 0, ReadSeed: h.lives << 32,
		Logger: &raft.DefaultLogger{Logger: log.New(io.Discard, "", 0)}})
	if err != nil {
		h.violated("node %d does not start: %v", h.id, err)
	}
	h.core, h.waits = core, replica.Deferrable{}
	h.say("node %d starts in term %d, applied %d, log up to %d, commit %d", h.id, h.disk.term,
		h.state.index, h.disk.last(), h.disk.commit)
}

// loseMemory is what a power cut does.
func (h *host) loseMemory() {
	h.core, h.unwritten, h.stage, h.restoring, h.parked, h.kept = nil, nil, nil, 0, nil, nil
	h.disconnect(h.id)
}

func (h *host) awake() bool { return h.core != nil && h.asleep == 0 }

// outside reports whether the member knows that it was removed.
func (h *host) outside() bool {
	return h.removed || len(h.state.members.GetVoters()) > 0 && !isMember(h.state.members, h.id)
}

// elapsed is the clock that the core gets.
func (h *host) elapsed() int64 { return h.clock.Now().Elapsed }

// rest counts one tick of whatever lasts for some.
func (h *host) rest() {
	h.ticked = false
	h.slow, h.asleep = max(0, h.slow-1), max(0, h.asleep-1)
	if len(h.unwritten) > 0 && h.slow > 0 {
		h.hung++
	} else {
		h.hung = 0
	}
	if h.leaves--; h.leaves == 0 {
		h.say("node %d is switched off for ever", h.id)
		h.off = true
		h.loseMemory()
	}
	if h.down--; h.down == 0 && !h.off {
		h.begin()
	}
}

// act is one event of the member.
func (h *host) act() {
	switch n := h.rng.IntN(100); {
	case n < h.plan.clients && !h.healing:
		h.request()
	case n < 30:
		if !h.ticked {
			h.tick()
		}
	case n < 60:
		h.ready()
	case n < 80:
		if len(h.unwritten) > 0 && h.slow == 0 {
			h.write(1 + h.rng.IntN(len(h.unwritten)))
		}
	default:
		h.work()
	}
	if h.doomed {
		h.doomed = false
		h.cutPower()
	}
	if h.changed && h.losing {
		if leader := h.leader(); leader != nil {
			leader.loseForEver()
		}
	}
	h.changed = false
}

func (h *host) tick() {
	h.ticked = true
	h.giveKept()
	leads, hung := h.core.Status().Role == raft.StateLeader, h.hung > h.plan.election
	// Wrong hints come in bursts, so that a quorum may suspect a live leader.
	if h.trial.now/randomTick%100 < 15 && h.rng.IntN(4) == 0 {
		h.core.Suspect(h.core.Status().Leader, !h.outside() && !hung)
	}
	if leads && hung {
		h.core.HandOver()
	}
	switch {
	case h.outside():
		h.core.TickRemoved()
		h.core.Pending() // whose callers are told that the node was removed
		h.core.PendingReads()
		h.core.PendingChanges()
	case hung && !leads:
		h.core.TickStalled()
	default:
		h.core.Tick()
	}
}

// ready hands out what the core wants done.
func (h *host) ready() {
	h.core.SetBusy(h.plan.busy)
	for h.core.HasReady() {
		rd := h.core.Ready(h.elapsed(), h.elapsed())
		h.checks.leader(h)
		h.send(rd.Messages)
		if rd.Apply != nil || len(rd.Reads) > 0 {
			h.stage = append(h.stage, func() { h.apply(rd.Apply, rd.Reads) })
		}
		if rd.Append != nil {
			h.unwritten = append(h.unwritten, rd)
		}
		h.checks.ended(h, rd)
	}
	if h.core.HasDeferredMessages() && h.rng.IntN(4) == 0 {
		h.core.Flush()
	}
	h.waits = h.core.Deferrable()
	if slices.ContainsFunc(h.kept, func(k keptAck) bool { return !h.mayWait(k) }) {
		h.giveKept()
	}
}

// write has the log writer write some appends in one sync.
func (h *host) write(count int) {
	batch := slices.Clone(h.unwritten[:count])
	h.unwritten = h.unwritten[count:]
	for _, rd := range batch {
		h.disk.write(h, rd)
	}
	for _, rd := range batch {
		h.written(rd.Append)
	}
}

// written sends what has waited for an append, and acknowledges it. What follows a snapshot is acknowledged when
// the state machine has that.
func (h *host) written(a *replica.Append) {
	own, others := []*pb.Message{}, []*pb.Message{}
	for _, m := range a.Responses {
		if m.GetTo() == h.id {
			own = append(own, m)
		} else {
			others = append(others, m)
		}
	}
	h.send(others)
	acknowledge := func() {
		for _, m := range own {
			h.core.Ack(m)
		}
		if len(a.Entries) > 0 {
			h.core.Appended(h.elapsed())
		}
	}
	switch {
	case a.Snapshot != nil:
		h.restoring++
		h.stage = append(h.stage, func() {
			h.restore(a.Snapshot)
			acknowledge()
			h.restoring--
		})
	case h.restoring > 0:
		h.stage = append(h.stage, acknowledge)
	default:
		h.giveOrKeep(keptAck{true, acknowledge})
	}
}

func (h *host) mayWait(k keptAck) bool {
	return k.appended && h.waits.Appended || !k.appended && h.waits.Applied
}

func (h *host) giveOrKeep(k keptAck) {
	h.kept = append(h.kept, k)
	if !h.mayWait(k) {
		h.giveKept()
	}
}

// giveKept comes before every other event of the core.
func (h *host) giveKept() {
	kept := h.kept
	h.kept = nil
	for _, k := range kept {
		k.give()
	}
}

func isMember(members *pb.ConfState, id uint64) bool { return slices.Contains(memberIDs(members), id) }

// memberIDs returns the ids of all members, each once.
func memberIDs(members *pb.ConfState) []uint64 {
	ids := slices.Concat(members.GetVoters(), members.GetVotersOutgoing(), members.GetLearners(),
		members.GetLearnersNext())
	slices.Sort(ids)
	return slices.Compact(ids)
}
