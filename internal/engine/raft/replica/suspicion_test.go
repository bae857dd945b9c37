package replica_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// wantLeader checks the leader and the term that replicas 2 and 3 report.
func (c *cluster) wantLeader(term uint64, leaders ...uint64) {
	c.t.Helper()
	two, three := c.cores[2].Status(), c.cores[3].Status()
	for _, leader := range leaders {
		if two.Leader == leader && three.Leader == leader && two.Term == term && three.Term == term {
			return
		}
	}
	c.t.Fatalf("replicas 2 and 3 have leaders %d and %d in terms %d and %d, want one of %v in term %d",
		two.Leader, three.Leader, two.Term, three.Term, leaders, term)
}

func TestEarlyElectionNeedsNoTick(t *testing.T) {
	for name, steps := range map[string][][]uint64{"together": {{2, 3}}, "2 first": {{2}, {3}}, "3 first": {{3}, {2}}} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.elect(1)
			c.cores[1].Read([]replica.Read{&read{}}) // a linearizable read does not request a lease
			c.settle()
			c.cut[1] = true
			for _, ids := range steps {
				for _, id := range ids {
					c.cores[id].Suspect(1, true)
				}
				c.settle()
			}
			c.wantLeader(3, 2, 3)
		})
	}
}

func TestEarlyElectionChoosesTheLongerLog(t *testing.T) {
	for ahead, behind := range map[uint64]uint64{2: 3, 3: 2} {
		c := newCluster(t)
		c.elect(1)
		c.cut[behind] = true
		c.propose("only on one follower")
		c.settle()
		c.cut[1], c.cut[behind] = true, false
		c.cores[2].Suspect(1, true)
		c.cores[3].Suspect(1, true)
		c.settle()
		c.wantLeader(3, ahead)
	}
}

func TestSingleFalseSuspicionDoesNotDeposeLeader(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	for range 30 {
		c.cores[2].Suspect(1, true)
		c.settle()
		c.tick()
		c.settle()
	}
	c.wantLeader(2, 1)
}

func TestSuspicionDoesNotShortenLease(t *testing.T) {
	c := leading(t)
	c.cut[1] = true
	c.cores[2].Suspect(1, true)
	c.cores[3].Suspect(1, true)
	for range 9 { // one less than the election timeout
		c.cores[2].Tick()
		c.cores[3].Tick()
		c.settle()
		c.wantLeader(2, 0)
	}
}

// A replica cannot campaign while its disk is stalled or it writes a blocking snapshot.
func TestEarlyElectionWithAReplicaThatCannotCampaign(t *testing.T) {
	for _, isAhead := range []bool{false, true} {
		c := newCluster(t)
		c.elect(1)
		c.cut[2] = isAhead
		c.propose("command")
		c.settle()
		c.cut[1], c.cut[2] = true, false
		c.cores[2].Suspect(1, true)
		c.settle() // replica 3 ignores this pre-vote
		c.cores[3].Suspect(1, false)
		c.cores[2].Tick()
		c.cores[3].TickStalled()
		c.settle()
		if !isAhead {
			c.wantLeader(3, 2)
			continue
		}
		c.wantLeader(2, 0) // the term does not advance
		c.cores[3].Tick()  // replica 3 has recovered
		c.settle()
		c.wantLeader(3, 3)
	}
}

// newClusterWithDeadLeader returns voters whose leader, replica 1, is cut off in term 2, and the IDs of the others. The replicas in
// behind lack its last entry.
func newClusterWithDeadLeader(t *testing.T, size uint64, behind ...uint64) (c *cluster, survivors []uint64) {
	var voters []uint64
	for id := range size {
		voters = append(voters, id+1)
	}
	c = newCluster(t)
	for _, id := range voters {
		c.begin(id, voters...)
	}
	c.elect(1)

	for _, id := range behind {
		c.cut[id] = true
	}
	c.propose("command")
	c.settle()
	c.cut = map[uint64]bool{1: true}
	return c, voters[1:]
}

// hasLeaderOfTerm reports whether a replica leads that term.
func (c *cluster) hasLeaderOfTerm(term uint64) bool {
	for _, core := range c.cores {
		if s := core.Status(); s.Role == raft.StateLeader && s.Term == term {
			return true
		}
	}
	return false
}

func TestEarlyElectionHasOneCandidateWhateverTheDelays(t *testing.T) {
	for seed := range uint64(1000) {
		random := rand.New(rand.NewPCG(seed, 0))
		size := 3 + seed%5
		var behind []uint64
		for id := uint64(2); id <= size; id++ {
			if random.IntN(4) == 0 {
				behind = append(behind, id)
			}
		}
		c, survivors := newClusterWithDeadLeader(t, size, behind...)

		// Each step delivers a hint, or the oldest message of a random link.
		var inTransit []*pb.Message
		candidates, uninformed := map[uint64]bool{}, slices.Clone(survivors)
		c.hold = func(m *pb.Message) bool {
			if m.GetType() == pb.MsgVote {
				candidates[m.GetFrom()] = true
			}
			if m.GetTo() != 1 {
				inTransit = append(inTransit, m)
			}
			return true
		}
		for len(uninformed)+len(inTransit) > 0 {
			if i := random.IntN(len(uninformed) + len(inTransit)); i < len(uninformed) {
				c.cores[uninformed[i]].Suspect(1, true, survivors...)
				uninformed = slices.Delete(uninformed, i, i+1)
			} else {
				link := inTransit[i-len(uninformed)]
				i = slices.IndexFunc(inTransit, func(m *pb.Message) bool { return m.GetFrom() == link.GetFrom() && m.GetTo() == link.GetTo() })
				must(t, c.cores[link.GetTo()].Step(link.GetFrom(), inTransit[i]))
				inTransit = slices.Delete(inTransit, i, i+1)
			}
			c.settle()
		}

		if len(candidates) != 1 || !c.hasLeaderOfTerm(3) {
			t.Fatalf("seed %d: candidates = %v, elected = %t; want one that is elected without a tick", seed, candidates, c.hasLeaderOfTerm(3))
		}
	}
}

func TestEarlyElectionWithASecondDeadVoter(t *testing.T) {
	for _, isNoticed := range []bool{true, false} {
		waited := 0
		for dead := uint64(2); dead <= 5; dead++ {
			c, informed := newClusterWithDeadLeader(t, 5)
			c.cut[dead] = true
			alive := slices.DeleteFunc(slices.Clone(informed), func(id uint64) bool { return id == dead })
			if isNoticed {
				informed = alive
			}

			for _, id := range alive {
				c.cores[id].Suspect(1, true, informed...)
			}
			c.settle()
			if c.hasLeaderOfTerm(3) {
				continue
			}

			waited++
			for _, id := range alive {
				c.cores[id].Tick()
			}
			c.settle()
			if !c.hasLeaderOfTerm(3) {
				t.Errorf("replica %d is dead: no leader after a tick", dead)
			}
		}

		// Only the voter with the highest priority can delay the election.
		if isNoticed && waited != 0 || !isNoticed && waited != 1 {
			t.Errorf("noticed = %t: %d of 4 elections needed a tick", isNoticed, waited)
		}
	}
}

// The rejection carries a commit hint, which would end the candidacy.
func TestLateRejectionDoesNotCancelAnEarlyElection(t *testing.T) {
	for ahead := uint64(2); ahead <= 5; ahead++ {
		c, survivors := newClusterWithDeadLeader(t, 5)

		// Only one follower gets the last entry, and learns that the previous one is committed.
		commit := c.cores[1].Status().Commit
		c.cut[1] = false
		c.hold = func(m *pb.Message) bool { return m.GetFrom() == 1 && m.GetTo() != ahead && m.GetCommit() > commit }
		for _, command := range []string{"committed", "last"} {
			c.propose(command)
			c.settle()
		}
		c.cut[1] = true

		// It cannot campaign, and its rejections arrive after the pre-votes of the others, but before their votes.
		var rejections, votes []*pb.Message
		c.hold = func(m *pb.Message) bool {
			switch {
			case m.GetFrom() == ahead:
				rejections = append(rejections, m)
			case m.GetType() == pb.MsgVoteResp:
				votes = append(votes, m)
			default:
				return false
			}
			return true
		}
		for _, id := range survivors {
			c.cores[id].Suspect(1, id != ahead, survivors...)
		}
		c.settle()
		c.hold, c.network = nil, slices.Concat(rejections, votes)
		c.settle()

		if !c.hasLeaderOfTerm(3) {
			t.Errorf("replica %d is ahead: no leader without a tick", ahead)
		}
	}
}

func TestRejectionFromALaterTermReleasesNoPreVotes(t *testing.T) {
	const candidate = 2
	waited := 0
	for rival := uint64(3); rival <= 5; rival++ {
		c, survivors := newClusterWithDeadLeader(t, 5)
		c.cut[rival] = true
		for _, id := range survivors {
			c.cores[id].Suspect(1, id == candidate, rival)
		}
		c.settle()
		if c.hasLeaderOfTerm(3) {
			continue // the rival has a lower priority
		}

		waited++
		must(t, c.cores[candidate].Step(rival, &pb.Message{Type: pb.MsgPreVoteResp.Enum(), From: &rival, To: new(uint64(candidate)),
			Term: new(uint64(3)), Reject: new(true)}))
		c.settle()
		if role := c.cores[candidate].Status().Role; role != raft.StateFollower {
			t.Errorf("replica %d campaigns in term 3: the other's role = %v, want a follower", rival, role)
		}
	}
	if waited == 0 {
		t.Error("the candidate never waited for its rival")
	}
}
