package replica_test

import (
	"testing"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// newRankedCluster returns a new group of three voters, in which no tick has passed.
func newRankedCluster(t *testing.T, group uint64, ranks map[uint64]int) *cluster {
	c := newCluster(t)
	c.configure = func(config *replica.Config) { config.Group, config.LeaderRanks = group, ranks }
	for id := range c.cores {
		c.begin(id, 1, 2, 3)
	}
	return c
}

// dropPreVotes drops all pre-vote requests from now on, and returns their count.
func (c *cluster) dropPreVotes() *int {
	count := new(int)
	c.hold = func(m *pb.Message) bool {
		if m.GetType() == pb.MsgPreVote {
			*count++
		}
		return m.GetType() == pb.MsgPreVote
	}
	return count
}

func TestFirstTickElectsLeadersByRankAndSpreadsThem(t *testing.T) {
	const groups = 60
	for _, test := range []struct {
		ranks   map[uint64]int
		leaders []uint64
	}{
		{nil, []uint64{1, 2, 3}},
		{map[uint64]int{2: 1}, []uint64{2}},
		{map[uint64]int{1: 1, 3: 1}, []uint64{1, 3}},
		{map[uint64]int{3: -1}, []uint64{1, 2}},
		{map[uint64]int{1: -1, 2: -1, 3: -1, 4: 1}, []uint64{1, 2, 3}}, // member 4 is not a voter
	} {
		leads := map[uint64]int{}
		for group := range uint64(groups) {
			c := newRankedCluster(t, group+1, test.ranks)
			c.tick()
			leads[c.cores[1].Status().Leader]++
		}

		for _, id := range test.leaders {
			if len(leads) != len(test.leaders) || leads[id] < groups/len(test.leaders)/2 {
				t.Fatalf("ranks %v: the groups by leader are %v, want them spread over %v", test.ranks, leads, test.leaders)
			}
		}
	}
}

func TestFirstElectionReachesPeersThatStartLater(t *testing.T) {
	c := newRankedCluster(t, 1, map[uint64]int{2: 1})
	c.cut[2] = true
	for range 5 {
		c.tick()
	}

	c.cut[2] = false
	c.tick()
	if leader := c.cores[1].Status().Leader; leader != 2 {
		t.Errorf("leader is %d, want 2", leader)
	}
}

func TestLateFirstCandidateDoesNotDeposeTheLeader(t *testing.T) {
	c := newRankedCluster(t, 1, map[uint64]int{2: 1})
	c.cut[2] = true
	leader := c.electOneOf(1, 3)
	term := c.cores[leader].Status().Term

	c.cut[2] = false
	c.cores[2].Tick()
	c.settle()
	c.tick()
	if s := c.cores[2].Status(); s.Leader != leader || s.Term != term {
		t.Errorf("node 2 follows %d in term %d, want %d in term %d", s.Leader, s.Term, leader, term)
	}
}

func TestFirstCandidateWithoutAQuorumSlowsDown(t *testing.T) {
	c := newRankedCluster(t, 1, map[uint64]int{2: 1})
	requests := c.dropPreVotes()
	for range 100 {
		c.cores[2].Tick()
		c.settle()
	}

	const peers, campaignsMax = 2, 10 + 100/10 // each tick of the first timeout, and then raft's timer
	if *requests > peers*campaignsMax {
		t.Errorf("got %d pre-vote requests, want at most %d", *requests, peers*campaignsMax)
	}
}

func TestRestartedReplicaWaitsBeforeItCampaigns(t *testing.T) {
	for _, hadLeader := range []bool{false, true} {
		c := newRankedCluster(t, 1, map[uint64]int{2: 1})
		if hadLeader {
			c.tick()
		}

		c.restartAll()
		requests := c.dropPreVotes()
		for range 9 {
			c.tick()
		}
		if role := c.cores[2].Status().Role; *requests > 0 || role != raft.StateFollower {
			t.Errorf("hadLeader = %v: got %d pre-vote requests and role %v within an election timeout", hadLeader, *requests, role)
		}
	}
}
