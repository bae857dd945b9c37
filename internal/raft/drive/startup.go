package drive

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/replicaid"
	"github.com/connectraft/connect/transport"
	"github.com/connectraft/connect/wal"
)

// Most groups start from their own log and snapshot (start.go). A group has to ask its peers first in three cases: its log is empty
// (latergroup.go), its log has a hole, or the snapshot before its log is lost (repair.go). It also waits here while the log has no
// UUID or is retired (rejoin.go).

// Startup asks the peers for a group that cannot start by itself. It belongs to the goroutine that starts the group.
type Startup struct {
	driver *Driver

	tick        int                         // how many ticks the current question has taken
	now         int64                       // the tick of the last Step
	woken       bool                        // an answer caused that Step, not a tick
	damage      *wal.CorruptionError        // the hole that is being filled; nil = none is
	lacking     map[uint64]bool             // peers that cannot fill it
	missing     []uint64                    // the silent members that were logged last
	pauseTicks  int                         // for how many more Steps it waits for room on the disk
	wantedIndex atomic.Uint64               // the lowest index of a snapshot that the group needs to begin; 0 = it needs none
	receiving   atomic.Bool                 // a snapshot is being received
	senderTerm  atomic.Uint64               // the term of the peer that sent the snapshot
	positions   peerResponses[PeerPosition] // how far peers are
	wasNew      peerResponses[bool]         // peers that have answered that nothing has happened
	entries     peerResponses[fetched]      // what peers have sent for the present hole
}

// NewStartup returns the Startup of a group for which Start has reported that it has to ask.
func NewStartup(d *Driver) *Startup { return &Startup{driver: d} }

// askAgainTicks is after how many ticks a peer that did not answer is asked again.
const askAgainTicks = 10

func none(uint64) bool { return false }

// askNow makes the present Step ask the peers.
func (r *Startup) askNow() { r.tick, r.woken = 0, false }

// isDue reports whether the present Step asks the peers. A Step that an answer caused never does: else all peers would be asked again
// as fast as they answer.
func (r *Startup) isDue() bool { return !r.woken && r.tick%askAgainTicks == 0 }

func (r *Startup) countTick() {
	if !r.woken {
		r.tick++
	}
}

// members returns the membership of the most advanced peer that has answered, or else the one that this node has on disk.
func (r *Startup) members() *pb.ConfState {
	told, newest := r.positions.get(), PeerPosition{Members: r.driver.knownMembers()}
	for _, id := range sortedKeys(told) {
		if p := told[id]; len(p.Members.GetVoters()) > 0 && (p.Term > newest.Term || p.Term == newest.Term && p.Last > newest.Last) {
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
	told := r.positions.get()
	w := Awaited{Answered: replicaid.Members(sortedKeys(told))}
	if r.driver.New.Load() {
		w.Missing = replicaid.Members(r.silentVoters())
		return w
	}
	w.Missing = replicaid.Members(slices.DeleteFunc(OtherVoters(r.members(), r.driver.Node.ID()), func(id uint64) bool {
		return told[id].Members != nil
	}))
	return w
}

// ask sends a question, every askAgainTicks, to each peer that is not done.
func (r *Startup) ask(kind transport.Kind, question []byte, done func(uint64) bool) {
	if !r.isDue() {
		return
	}
	for _, id := range r.peers() {
		if !done(id) {
			r.send(id, kind, question)
		}
	}
}

func (r *Startup) send(to uint64, kind transport.Kind, question []byte) {
	if err := r.driver.Node.Network.Send(to, r.driver.ID, kind, question); err != nil {
		r.driver.Log.Debug("peer not asked", "peer", to, "error", err)
	}
}

// peers are all nodes that may know something of the group.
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
		r.driver.Log.Log(context.Background(), level, "the group waits for members to tell how far they are",
			"answered", w.Answered, "missing", w.Missing)
	}
}
