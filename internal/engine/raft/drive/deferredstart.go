package drive

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/transport"
	"github.com/connectraft/connect/wal"
)

// Most groups start from their own log and snapshot (start.go). The start is deferred if the group may be new
// (confirmvoters.go), if the log has a corrupted range or the snapshots are lost (repair.go), and while the WAL has no cluster
// UUID or is retired (see package rejoin).

// DeferredStart is the state of a group that cannot start from local data alone. The goroutine that starts the group owns it.
type DeferredStart struct {
	driver *Driver

	ticksSinceRequest int                         // ticks since the current request was first sent
	lastStepTick      int64                       // the tick of the last Step
	isBetweenTicks    bool                        // the last Step was caused by a response instead of a tick
	corruption        *wal.CorruptionError        // the corrupted range that is being repaired, or nil
	lacking           map[uint64]bool             // peers that do not have the entries of that range
	missing           []uint64                    // the silent members that were logged last
	pauseTicks        int                         // remaining Steps before a retry on a full disk
	wantedIndex       atomic.Uint64               // the minimum index of the snapshot to fetch, or 0
	receiving         atomic.Bool                 // a snapshot is being received
	senderTerm        atomic.Uint64               // the term of the peer that sent the snapshot
	positions         PeerResponses[PeerPosition] // the log positions of peers
	proposals         PeerResponses[[]uint64]     // the initial voters that peers propose; empty for none
	entries           PeerResponses[fetched]      // the entries that peers have sent for the repair
}

// NewDeferredStart returns the DeferredStart of a group for which Start has returned mustWait.
func NewDeferredStart(d *Driver) *DeferredStart { return &DeferredStart{driver: d} }

// Step makes as much progress as it can without waiting for a peer. The caller repeats it after each tick and after each
// response from a peer, until it reports that the group has started or returns an error.
//
// A full disk is not an error: the group starts once space is available.
func (r *DeferredStart) Step() (done bool, err error) {
	now := r.driver.Node.Peers.Ticks()
	hasSentRequest := r.ticksSinceRequest != 0
	r.isBetweenTicks = hasSentRequest && now == r.lastStepTick
	r.lastStepTick = now
	if r.pauseTicks > 0 {
		r.pauseTicks--
		return false, nil
	}
	done, err = r.step()
	if !errors.Is(err, wal.ErrDiskFull) {
		return done, err
	}
	r.driver.Logger.Warn("disk full, waiting for free space to start the group", "error", err)
	r.pauseTicks = retryTicks
	return false, nil
}

func (r *DeferredStart) step() (done bool, err error) {
	d := r.driver
	switch {
	case !d.Node.mayStartGroups() || d.Node.Failed.Load():
		return false, nil
	case d.startedWith != d.Node.ownLog.Load(): // Rejoin has stored the UUID, or reset the log
		mustWait, err := d.Start()
		return !mustWait && err == nil, err
	case d.NeedsVoterConfirmation.Load() && !r.decideEmptyLog():
		return false, nil
	}
	for d.RaftLog().Corruption() != nil {
		if filled, err := r.fillHole(); !filled {
			return false, err
		}
	}
	if r.wantedIndex.Load() != 0 {
		r.askForSnapshot()
		return false, nil
	}
	if err := r.adoptTerm(); err != nil {
		return false, err
	}
	switch err = d.startCore(); {
	case errors.Is(err, errNoSnapshot):
		r.wantSnapshot()
	case !errors.Is(err, errRetired):
		r.forgetEntries()
		return err == nil, err
	}
	return false, nil
}

// retryTicks is the retry interval of requests to peers.
const retryTicks = 10

func none(uint64) bool { return false }

// askNow makes the current Step send its requests.
func (r *DeferredStart) askNow() { r.ticksSinceRequest, r.isBetweenTicks = 0, false }

// isDue reports whether the current Step sends requests. A Step caused by a response never does, which prevents a busy loop.
func (r *DeferredStart) isDue() bool { return !r.isBetweenTicks && r.ticksSinceRequest%retryTicks == 0 }

func (r *DeferredStart) countTick() {
	if !r.isBetweenTicks {
		r.ticksSinceRequest++
	}
}

// members returns the membership of the most up-to-date peer that has responded, or else the local one.
func (r *DeferredStart) members() *pb.ConfState {
	positions, newest := r.positions.Get(), PeerPosition{Members: r.driver.Startup.knownMembers()}
	for _, id := range sortedKeys(positions) {
		p := positions[id]
		isNewer := cmp.Or(cmp.Compare(p.Term, newest.Term), cmp.Compare(p.Last, newest.Last)) > 0
		if isNewer && len(p.Members.GetVoters()) > 0 {
			newest = p
		}
	}
	return newest.Members
}

// Awaited lists by member ID who has answered a DeferredStart and who has not.
type Awaited struct {
	Answered, Missing []uint64
	// Conflicting lists the members that propose other initial voters for a new group.
	Conflicting []uint64
}

// Awaited returns the members that the group waits for.
func (r *DeferredStart) Awaited() Awaited {
	positions := r.positions.Get()
	w := Awaited{Answered: replicaid.Members(sortedKeys(positions))}
	if r.driver.NeedsVoterConfirmation.Load() {
		silent, conflicting := r.objections()
		w.Answered = replicaid.Members(sortedKeys(r.proposals.Get()))
		w.Missing, w.Conflicting = replicaid.Members(silent), replicaid.Members(conflicting)
		return w
	}
	w.Missing = replicaid.Members(slices.DeleteFunc(OtherVoters(r.members(), r.driver.Node.ID()), func(id uint64) bool {
		return positions[id].Members != nil
	}))
	return w
}

// ask sends a request, every retryTicks, to each peer for which done is false.
func (r *DeferredStart) ask(kind transport.Kind, request []byte, done func(uint64) bool) {
	if !r.isDue() {
		return
	}
	for _, id := range r.peers() {
		if !done(id) {
			r.send(id, kind, request)
		}
	}
}

func (r *DeferredStart) send(to uint64, kind transport.Kind, request []byte) {
	if err := r.driver.Node.Network.Send(to, r.driver.ID, kind, request); err != nil {
		r.driver.Logger.Debug("cannot send startup request", "peer", to, "error", err)
	}
}

// peers returns all nodes that may have a replica of the group.
func (r *DeferredStart) peers() []uint64 {
	return slices.Sorted(slices.Values(r.driver.Node.Network.Peers()))
}

// logMissing logs the members that have not answered, whenever that list changes.
func (r *DeferredStart) logMissing() {
	if r.ticksSinceRequest == 0 || !r.isDue() {
		return
	}
	if w := r.Awaited(); !slices.Equal(w.Missing, r.missing) {
		r.missing = w.Missing
		level := slog.LevelWarn
		if r.driver.NeedsVoterConfirmation.Load() {
			level = slog.LevelInfo // usually the program is starting the group on all nodes
		}
		r.driver.Logger.Log(context.Background(), level, "waiting for members to report their log positions",
			"answered", w.Answered, "missing", w.Missing)
	}
}
