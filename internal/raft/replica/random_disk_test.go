package replica_test

import (
	"math"
	"math/rand/v2"
	"slices"
	"strconv"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/replica"
)

// disk is what a machine still has after a power cut.
type disk struct {
	log                *raft.MemoryStorage // follows the oldest snapshot
	term, vote, commit uint64
	snapshots          []state // oldest first
}

func newDisk(first *pb.ConfState) disk {
	d := disk{log: raft.NewMemoryStorage()}
	if first != nil {
		d.replace(state{index: 1, term: 1, version: 1, members: first})
		d.term, d.commit = 1, 1
	}
	return d
}

// replace has a snapshot take the place of the log.
func (d *disk) replace(s state) {
	meta := &pb.SnapshotMetadata{Index: &s.index, Term: &s.term}
	if err := d.log.ApplySnapshot(&pb.Snapshot{Metadata: meta}); err != nil {
		panic(err)
	}
	d.snapshots = []state{s}
}

func (d *disk) last() uint64 {
	last, _ := d.log.LastIndex() // a log in memory has no errors
	return last
}

// begins returns the state that a member begins with.
func (d *disk) begins() state {
	if len(d.snapshots) == 0 {
		return state{members: &pb.ConfState{}}
	}
	newest := d.snapshots[len(d.snapshots)-1]
	d.commit = max(d.commit, newest.index)
	return newest
}

// write makes an append durable.
func (d *disk) write(h *host, rd replica.Ready) {
	a := rd.Append
	if a == nil || !a.Sync {
		return
	}
	if a.Snapshot != nil {
		d.replace(stateIn(a.Snapshot))
	}
	if err := d.log.Append(a.Entries); err != nil {
		panic(err)
	}
	s := a.State
	if s == nil {
		return
	}
	if s.GetTerm() < d.term || s.GetTerm() == d.term && d.vote != 0 && s.GetVote() != d.vote || s.GetCommit() < d.commit {
		h.violated("the state on the disk of node %d goes back from term %d, vote %d, commit %d to %v", h.id, d.term,
			d.vote, d.commit, s)
	}
	d.term, d.vote, d.commit = s.GetTerm(), s.GetVote(), s.GetCommit()
}

// keep adds a snapshot, and forgets what is older than the one before it.
func (d *disk) keep(s state) {
	d.snapshots = append(d.snapshots, s)
	if len(d.snapshots) < 3 {
		return
	}
	d.snapshots = slices.Clone(d.snapshots[1:])
	if err := d.log.Compact(d.snapshots[0].index); err != nil {
		panic(err)
	}
}

// loseEnd takes entries off the end of the log that were synced. It reports false when there are none.
func (d *disk) loseEnd(rng *rand.Rand) bool {
	oldest := d.snapshots[0]
	if d.last() <= oldest.index {
		return false
	}
	last := oldest.index + rng.Uint64N(d.last()-oldest.index)
	var left []*pb.Entry
	if last > oldest.index {
		left, _ = d.log.Entries(oldest.index+1, last+1, math.MaxUint64)
	}
	snapshots := slices.DeleteFunc(slices.Clone(d.snapshots), func(s state) bool { return s.index > last })
	d.log = raft.NewMemoryStorage()
	d.replace(oldest)
	d.snapshots, d.commit = snapshots, min(d.commit, last)
	return d.log.Append(left) == nil
}

// storage is how raft sees the disk.
type storage struct {
	*raft.MemoryStorage
	host *host
}

func (s storage) InitialState() (*pb.HardState, *pb.ConfState, error) {
	d := &s.host.disk
	return &pb.HardState{Term: new(d.term), Vote: new(d.vote), Commit: new(d.commit)}, s.host.state.members, nil
}

// Snapshot returns the newest one if it names all members. A member that it does not name could not use it.
func (s storage) Snapshot() (*pb.Snapshot, error) {
	h := s.host
	newest := h.disk.snapshots[len(h.disk.snapshots)-1]
	for _, id := range memberIDs(h.core.Members()) {
		if !isMember(newest.members, id) {
			h.stage = append(h.stage, h.cutSnapshot)
			return nil, raft.ErrSnapshotTemporarilyUnavailable
		}
	}
	return &pb.Snapshot{Data: strconv.AppendUint(nil, newest.version, 10),
		Metadata: &pb.SnapshotMetadata{Index: &newest.index, Term: &newest.term, ConfState: newest.members}}, nil
}

// stateIn returns what a snapshot stands for.
func stateIn(s *pb.Snapshot) state {
	version, err := strconv.ParseUint(string(s.GetData()), 10, 64)
	if err != nil {
		panic(err)
	}
	meta := s.GetMetadata()
	return state{index: meta.GetIndex(), term: meta.GetTerm(), version: version, members: meta.GetConfState()}
}
