package rejoin

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/identity/clusterid"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/system/crashfs"
	"github.com/connectraft/connect/transport"
	"github.com/connectraft/connect/wal"
)

// Replica IDs of member 1: the node under test, and a replica that died while catching up.
var newDisk, deadDisk = replicaid.New(1, 2<<16), replicaid.New(1, 1<<16)

var errLost = errors.New("the log has lost its tail")

func voters(ids ...uint64) *pb.ConfState { return &pb.ConfState{Voters: ids} }

// rejoiner is a replica of member 1 in group 1.
type rejoiner struct {
	*drive.Group
	node   *Node
	rejoin *Rejoin
	now    int64
	peers  []uint64
}

// process is a fake drive.Process with one group. The methods that it does not override panic.
type process struct {
	drive.Process
	group *drive.Group
}

func (p process) Each(visit func(*drive.Group)) { visit(p.group) }
func (process) Random() uint64                  { return 1 }
func (process) Rejection() string               { return "" }
func (process) SetIdentity(transport.Identity)  {}

// newReplica returns a replica with an empty log in memory, whose group has not started.
func newReplica(t *testing.T, id uint64) *rejoiner {
	t.Helper()
	log, err := wal.Open(wal.Options{FS: crashfs.NewMem(), Dir: "wal", SegmentBytes: 1 << 20, Inline: true,
		Identity: wal.Identity{ClusterID: "test", NodeID: id}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = log.Close() })
	d := &drive.Node{Logger: slog.New(slog.DiscardHandler), Peers: drive.NewPeers(1),
		Options: drive.Options{ClusterName: "test", Member: 1, Tick: time.Millisecond, ElectionTicks: 10}}
	d.SetLog(log, clusterid.Derive("test", ""), clusterid.Record{})
	k := &rejoiner{Group: drive.NewDriver(&drive.Group{ID: 1, Node: d, Logger: d.Logger}, nil).Group}
	p := process{group: k.Group}
	d.Process = p
	k.node = NewNode(d, Config{ReplaceAfter: replaceTicks * d.Tick, Process: p})
	k.node.ticks = func() int64 { return k.now }
	k.rejoin = New(k.node, func() []uint64 { return k.peers })
	return k
}

// newRejoiner returns a replica whose group has started. An initial replica has voters 1, 2 and 3; a later one has an empty membership.
func newRejoiner(t *testing.T, id uint64) *rejoiner {
	t.Helper()
	k := newReplica(t, id)
	k.Started.Store(true)
	if replicaid.JoinedAfterBootstrap(id) {
		k.applyMembershipAt(0, voters())
		return k
	}
	mark := &wal.Mark{Index: 1, Term: 1, ConfState: voters(1, 2, 3)}
	if err := k.Node.WAL().Append([]wal.Update{{Group: k.ID, State: &wal.State{Term: 1, Commit: 1}, Mark: mark}}, true); err != nil {
		t.Fatal(err)
	}
	k.applyMembershipAt(mark.Index, mark.ConfState)
	return k
}

// applyMembership makes the node apply a membership. An initial replica that is not listed in it is marked as removed.
func (k *rejoiner) applyMembership(members *pb.ConfState) {
	k.applyMembershipAt(9, members)
	if k.Node.ID() == 1 && len(members.GetVoters()) > 0 && !drive.IsMember(members, 1) {
		k.Removal.Learn(drive.Removal{How: "removed", Told: true})
	}
}

func (k *rejoiner) applyMembershipAt(version uint64, members *pb.ConfState) {
	k.Applier = drive.NewApplier(k.Group, appliedState{membership: &apply.Membership{Version: version, ConfState: members}})
}

// appliedState is a state that has only a membership.
type appliedState struct {
	drive.ReplicatedState
	membership *apply.Membership
}

func (s appliedState) AfterEachCommand(func())       {}
func (s appliedState) Membership() *apply.Membership { return s.membership }
