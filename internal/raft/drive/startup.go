package drive

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync/atomic"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/replicaid"
	"github.com/connectraft/connect/transport"
	"github.com/connectraft/connect/wal"
)

// Most groups start from their own log and snapshot (start.go). The start is deferred if the group's log is empty
// (latergroup.go), if it has a corrupted range or its snapshots are lost (repair.go), and while the WAL has no cluster UUID or
// is retired (rejoin.go).

// Startup is the state of a group that cannot start from local data alone. The goroutine that starts the group owns it.
type Startup struct {
	driver *Driver

	tick        int                         // ticks since the current request was first sent
	now         int64                       // the tick of the last Step
	woken       bool                        // the last Step was caused by a response instead of a tick
	damage      *wal.CorruptionError        // the corrupted range that is being repaired, or nil
	lacking     map[uint64]bool             // peers that do not have the entries of that range
	missing     []uint64                    // the silent members that were logged last
	pauseTicks  int                         // remaining Steps before a retry on a full disk
	wantedIndex atomic.Uint64               // the minimum index of the snapshot to fetch, or 0
	receiving   atomic.Bool                 // a snapshot is being received
	senderTerm  atomic.Uint64               // the term of the peer that sent the snapshot
	positions   peerResponses[PeerPosition] // the log positions of peers
	wasNew      peerResponses[bool]         // peers that have reported no election so far
	entries     peerResponses[fetched]      // the entries that peers have sent for the repair
}

// NewStartup returns the Startup of a group for which Start has returned mustWait.
func NewStartup(d *Driver) *Startup { return &Startup{driver: d} }

// askAgainTicks is the retry interval of requests to peers.
const askAgainTicks = 10

func none(uint64) bool { return false }

// askNow makes the current Step send its requests.
func (r *Startup) askNow() { r.tick, r.woken = 0, false }

// isDue reports whether the current Step sends requests. A Step caused by a response never does, which prevents a busy loop.
func (r *Startup) isDue() bool { return !r.woken && r.tick%askAgainTicks == 0 }

func (r *Startup) countTick() {
	if !r.woken {
		r.tick++
	}
}

// members returns the membership of the most up-to-date peer that has responded, or else the local one.
func (r *Startup) members() *pb.ConfState {
	positions, newest := r.positions.get(), PeerPosition{Members: r.driver.knownMembers()}
	for _, id := range sortedKeys(positions) {
		p := positions[id]
		isNewer := cmp.Or(cmp.Compare(p.Term, newest.Term), cmp.Compare(p.Last, newest.Last)) > 0
		if isNewer && len(p.Members.GetVoters()) > 0 {
			newest = p
		}
	}
	return newest.Members
}

// Awaited lists by member number who has answered a Startup and who has not.
type Awaited struct {
	Answered, Missing []uint64
}

// Awaited returns the members that the group waits for.
func (r *Startup) Awaited() Awaited {
	positions := r.positions.get()
	w := Awaited{Answered: replicaid.Members(sortedKeys(positions))}
	if r.driver.New.Load() {
		w.Missing = replicaid.Members(r.silentVoters())
		return w
	}
	w.Missing = replicaid.Members(slices.DeleteFunc(OtherVoters(r.members(), r.driver.Node.ID()), func(id uint64) bool {
		return positions[id].Members != nil
	}))
	return w
}

// ask sends a request, every askAgainTicks, to each peer for which done is false.
func (r *Startup) ask(kind transport.Kind, request []byte, done func(uint64) bool) {
	if !r.isDue() {
		return
	}
	for _, id := range r.peers() {
		if !done(id) {
			r.send(id, kind, request)
		}
	}
}

func (r *Startup) send(to uint64, kind transport.Kind, request []byte) {
	if err := r.driver.Node.Network.Send(to, r.driver.ID, kind, request); err != nil {
		r.driver.Log.Debug("cannot send startup request", "peer", to, "error", err)
	}
}

// peers returns all nodes that may have a replica of the group.
func (r *Startup) peers() []uint64 {
	return slices.Sorted(slices.Values(r.driver.Node.Network.Peers()))
}

// logMissing logs the members that have not answered, whenever that list changes.
func (r *Startup) logMissing() {
	if r.tick == 0 || !r.isDue() {
		return
	}
	if w := r.Awaited(); !slices.Equal(w.Missing, r.missing) {
		r.missing = w.Missing
		level := slog.LevelWarn
		if r.driver.New.Load() {
			level = slog.LevelInfo // usually the program is starting the group on all nodes
		}
		r.driver.Log.Log(context.Background(), level, "waiting for members to report their log positions",
			"answered", w.Answered, "missing", w.Missing)
	}
}
