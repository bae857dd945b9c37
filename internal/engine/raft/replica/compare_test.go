package replica_test

import (
	"errors"
	"fmt"
	"testing"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// forget gives a node a log that ends at index last although it had synced more, and does not tell it.
func (c *cluster) forget(id, last uint64) {
	c.t.Helper()
	state, _, err := c.stores[id].InitialState()
	must(c.t, err)
	entries, err := c.stores[id].Entries(2, last+1, 1<<30)
	must(c.t, err)
	s := raft.NewMemoryStorage()
	must(c.t, s.ApplySnapshot(&pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: new(uint64(1)),
		Term: new(uint64(1)), ConfState: &pb.ConfState{Voters: []uint64{1, 2, 3}}}}))
	must(c.t, s.Append(entries))
	must(c.t, s.SetHardState(&pb.HardState{Term: state.Term, Vote: state.Vote, Commit: new(min(last, state.GetCommit()))}))
	c.stores[id] = s
	c.restart(id)
}

// Nodes 1 and 2 commit entries that node 3 misses. Node 2 loses the end of its log, does not notice, and leads with
// the vote of node 3. Node 1 comes back with everything: it must not acknowledge what it does not have, and must
// say that committed entries are missing.
func TestLeaderThatLacksCommittedEntriesIsNoticed(t *testing.T) {
	for _, test := range []struct {
		name      string
		kept      uint64 // of entries 3 to 12, what node 2 has left
		committed int    // by nodes 2 and 3 before node 1 comes back
		compacted bool   // the leader has a snapshot in the place of these
		restarted bool   // node 1 has started again, and has a snapshot in the place of its entries
	}{
		{name: "most of it is lost", kept: 3},
		{name: "one entry is lost", kept: 11},
		{name: "the new log is shorter", kept: 5, committed: 3},
		{name: "the new log is as long", kept: 5, committed: 6},
		{name: "the new log is longer", kept: 5, committed: 30},
		{name: "the new log is compacted", kept: 5, committed: 30, compacted: true},
		{name: "the own log is compacted", kept: 5, restarted: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := newCluster(t)
			c.elect(1)
			c.cut[3] = true
			for i := range 10 {
				c.cores[1].Propose(proposals(&command{data: fmt.Sprint("acknowledged ", i)}))
				c.settle()
			}
			c.tick()
			if s := c.cores[2].Status(); s.Commit != 12 {
				t.Fatalf("node 2 has %+v, want everything up to 12 committed", s)
			}
			c.cut[1] = true
			c.forget(2, test.kept)
			c.cut[3] = false
			leader := c.electOneOf(2, 3)
			for i := range test.committed {
				c.cores[leader].Propose(proposals(&command{data: fmt.Sprint("later ", i)}))
				c.settle()
			}
			if test.compacted {
				index := c.cores[leader].Status().Commit
				_, err := c.stores[leader].CreateSnapshot(index, c.cores[leader].Members(), nil)
				must(t, err)
				must(t, c.stores[leader].Compact(index))
			}
			if test.restarted {
				_, err := c.stores[1].CreateSnapshot(12, c.cores[1].Members(), nil)
				must(t, err)
				must(t, c.stores[1].Compact(12))
				state, _, err := c.stores[1].InitialState()
				must(t, err)
				state.Commit = new(uint64(12))
				must(t, c.stores[1].SetHardState(state))
				c.configure = func(config *replica.Config) { config.Applied = 12 }
				c.restart(1)
			}
			c.cut[1] = false
			for range 30 {
				if c.cores[1].Status().Fault != nil {
					break
				}
				c.tick()
				for _, p := range c.cores[leader].Progress() {
					if p.ID == 1 && p.Match > test.kept {
						t.Fatalf("the leader counts on node 1 up to entry %d, their logs agree up to %d", p.Match,
							test.kept)
					}
				}
			}
			if fault := c.cores[1].Status().Fault; !errors.Is(fault, replica.ErrLeaderMissingEntries) {
				t.Errorf("node 1 has the fault %v, want ErrLeaderMissingEntries", fault)
			}
		})
	}
}

// A leader may send again what a follower has committed since: a healthy cluster goes on.
func TestFollowerComparesWhatANewLeaderSendsAgain(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	c.write(10)
	entries, err := c.stores[2].Entries(4, 7, 1<<20)
	must(t, err)
	term := c.cores[1].Status().Term
	// As after a progress that began anew: from a leader of the next term, in the middle of what is committed.
	must(t, c.cores[3].Step(1, &pb.Message{Type: pb.MsgApp.Enum(), From: new(uint64(1)), To: new(uint64(3)),
		Term: new(term + 1), Index: new(uint64(3)), LogTerm: entries[0].Term, Entries: entries, Commit: new(uint64(3))}))
	var answer *pb.Message
	for c.cores[3].HasReady() {
		if rd := c.cores[3].Ready(0, 0); rd.Append != nil {
			for _, m := range rd.Append.Responses {
				answer = m
			}
		}
	}
	if answer.GetType() != pb.MsgAppResp || answer.GetReject() || answer.GetIndex() != 6 {
		t.Errorf("node 3 answers %v, want that it has the entries up to 6", answer)
	}
}
