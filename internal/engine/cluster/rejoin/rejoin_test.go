package rejoin

import (
	"maps"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/cluster/membership"
	"github.com/connectraft/connect/internal/engine/identity/clusterid"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
)

func TestLargeMemberIDGetsNoRandomReplicaID(t *testing.T) {
	for member, wantRandom := range map[uint64]bool{replicaid.RandomMemberMax: true, replicaid.RandomMemberMax + 1: false} {
		k := newReplica(t, member)
		n := k.node
		n.Member, n.Directory = member, walOnlyDir{}
		_ = n.Retire(1, errLost)
		k.rejoin.Step(Input{Tick: true})
		if id := n.AdvertisedIdentity().ID; replicaid.JoinedAfterBootstrap(id) != wantRandom || replicaid.Member(id) != member {
			t.Errorf("member %d: unexpected replica ID %d", member, id)
		}
	}
}

// walOnlyDir is a data directory without snapshots and states.
type walOnlyDir struct{ Directory }

func (walOnlyDir) Contents() drive.Contents { return drive.Contents{} }

// Member 1 resets its WAL only when a quorum of the newest membership follows another leader.
func TestQuorumCheckBeforeWALReset(t *testing.T) {
	type report struct {
		version, leader uint64
		members         *pb.ConfState
	}
	three, five := voters(1, 2, 3), voters(1, 2, 3, 4, 5)
	joint := &pb.ConfState{Voters: []uint64{1, 2, 4}, VotersOutgoing: []uint64{1, 2, 3}}
	for name, c := range map[string]struct {
		reports      map[uint64]report
		wantComplete bool
		wantMissing  []uint64
	}{
		"no response":            {},
		"1 of 3 voters responds": {map[uint64]report{2: {1, 2, three}}, false, []uint64{3}},
		"2 of 3 voters respond":  {map[uint64]report{2: {1, 2, three}, 3: {1, 2, three}}, true, nil},
		"1 of 2 voters responds": {map[uint64]report{2: {1, 2, voters(1, 2)}}, false, nil},
		"no leader":              {map[uint64]report{2: {1, 0, three}, 3: {1, 0, three}}, false, []uint64{2, 3}},
		"this member leads":      {map[uint64]report{2: {1, 1, three}, 3: {1, deadDisk, three}}, false, []uint64{2, 3}},
		"newer membership":       {map[uint64]report{2: {7, 2, five}, 3: {1, 2, three}}, false, []uint64{4, 5}},
		"3 of 5 voters respond":  {map[uint64]report{2: {1, 2, three}, 3: {1, 2, three}, 4: {7, 2, five}}, true, []uint64{5}},
		"half of a joint quorum": {map[uint64]report{2: {7, 2, joint}, 4: {7, 2, joint}}, false, []uint64{3}},
		"joint quorum":           {map[uint64]report{2: {7, 2, joint}, 3: {7, 2, joint}, 4: {7, 2, joint}}, true, nil},
		"a non-member":           {map[uint64]report{2: {1, 2, three}, 9: {1, 2, three}}, false, []uint64{3}},
	} {
		k := newReplica(t, 1)
		k.peers = slices.Sorted(maps.Keys(c.reports))
		_ = k.Node.Retire(1, errLost)
		r := k.rejoin
		r.startQuorumCheck([]uint64{1})
		for _, request := range r.requests {
			p := c.reports[request.Peer]
			r.handleResponse(&Response{Request: request,
				Report: membership.GroupReport{Leader: p.leader, Membership: &apply.Membership{Version: p.version, ConfState: p.members}}})
		}
		if r.quorumCheck.isComplete() != c.wantComplete {
			t.Errorf("%s: isComplete() = %t, want %t", name, r.quorumCheck.isComplete(), c.wantComplete)
		}
		if !c.wantComplete && !strings.HasSuffix(r.waitReason, listMembers(c.wantMissing)+")") {
			t.Errorf("%s: waitReason = %q, want it to list %v", name, r.waitReason, c.wantMissing)
		}
	}
}

func TestRejoinDoesNotWaitForAnEvictedShard(t *testing.T) {
	k := newRejoiner(t, 1)
	k.node.Directory = walOnlyDir{}
	if groups := k.rejoin.groupsWithData(); !slices.Contains(groups, k.ID) {
		t.Fatalf("groupsWithData() = %v, want it to include group %d", groups, k.ID)
	}
	k.Node.SetLog(k.Node.WAL(), clusterid.Derive("test", ""), clusterid.Record{Tombstones: map[uint64]uint64{k.ID: 1}})
	if groups := k.rejoin.groupsWithData(); len(groups) > 0 {
		t.Errorf("groupsWithData() = %v after the eviction, want none", groups)
	}
}
