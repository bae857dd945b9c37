package replica_test

import (
	"encoding/binary"
	"errors"
	"fmt"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// A leader whose disk hangs hands over whatever it has appended, also after a change of the membership and in the middle
// of one.
func TestLeaderWithHungDiskHandsOver(t *testing.T) {
	normal := func(e *pb.Entry) bool { return e.GetType() == pb.EntryNormal }
	leave := func(e *pb.Entry) bool { return e.GetType() != pb.EntryNormal && len(e.GetData()) == 0 }
	for name, test := range map[string]struct {
		change string
		hangs  func(*pb.Entry) bool // with which entry
	}{
		"without a change":         {"", normal},
		"behind a change":          {"l5", normal},
		"in a joint configuration": {"v4 l1", leave},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.elect(2)
			c.begin(4)
			_, err := c.change(2, "l4", 0)
			must(t, err)
			for range 3 { // node 4 catches up
				c.cores[2].Propose(proposals(&command{data: "a"}))
				c.tick()
			}
			hung := false
			c.forgets = func(id uint64, a *replica.Append) bool {
				for _, e := range a.Entries {
					hung = hung || id == 2 && test.hangs(e)
				}
				return id == 2 && hung
			}
			if test.change != "" {
				c.cores[2].ChangeMembers(&change{what: test.change})
				c.settle()
			}
			waits := &command{data: "b"}
			c.cores[2].Propose(proposals(waits))
			c.settle()
			for range 30 {
				c.cores[2].HandOver()
				c.tick()
			}
			leader := c.cores[3].Status().Leader
			if !hung || leader == 0 || leader == 2 {
				t.Fatalf("hung %v, leader %d: %+v", hung, leader, c.cores[2].Progress())
			}
			p := &command{data: "c"}
			c.cores[leader].Propose(proposals(p))
			c.tick()
			if c.done[p] == 0 {
				t.Error("the next leader commits nothing")
			}
			if err := c.lost[waits]; err != nil && !errors.Is(err, replica.ErrOverwritten) {
				t.Errorf("the command ended with %v", err)
			}
		})
	}
}

// A voter that cannot stand for election, because it has not applied a change of the membership, is not the
// only one that is asked to take over.
func TestLeaderWithHungDiskAsksEveryVoter(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	c.stuck = 2
	_, err := c.change(1, "l4", 0)
	must(t, err)
	c.forgets = func(id uint64, _ *replica.Append) bool { return id == 1 }
	for range 60 {
		c.cores[1].HandOver()
		c.tick()
	}
	if leader := c.cores[1].Status().Leader; leader != 3 {
		t.Errorf("node %d leads: %v", leader, c.transferred)
	}
}

// Members whose disks are slow commit all the same, so a change of the membership goes on. Their syncs end at
// different moments.
func TestChangeAmongSlowDisks(t *testing.T) {
	for _, period := range []int{1, 3, 5} {
		t.Run(fmt.Sprintf("a sync takes %d ticks", period), func(t *testing.T) {
			c := newCluster(t)
			c.elect(1)
			waiting, syncing := map[uint64][]*replica.Append{}, map[uint64][]*replica.Append{}
			slow := func(id uint64, a *replica.Append) bool {
				waiting[id] = append(waiting[id], a)
				return true
			}
			c.forgets = slow
			asked := &change{what: "l4"}
			c.cores[1].ChangeMembers(asked)
			for now := range 20 * period {
				for id, core := range c.cores {
					core.Tick()
					if (now+int(id)*period/3)%period != 0 {
						continue
					}
					c.forgets = nil
					for _, a := range syncing[id] {
						c.carry(id, replica.Ready{Append: a})
					}
					c.forgets = slow
					syncing[id], waiting[id] = waiting[id], nil
				}
				c.settle()
				if _, ends, err := c.end(1, asked); ends > 0 {
					if err != nil {
						t.Error(err)
					}
					return
				}
			}
			t.Error("the change has no end")
		})
	}
}

// Ready is not called while the disk hangs. The leader goes on to send heartbeats with every round of reads, and the
// answers must not pile up.
func TestAnswersThatNobodyTakesDoNotPileUp(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	for i := range uint64(100_000) {
		must(t, c.cores[2].Step(1, &pb.Message{Type: pb.MsgHeartbeat.Enum(), From: new(uint64(1)),
			To: new(uint64(2)), Term: new(c.cores[1].Status().Term), Commit: new(uint64(2)),
			Context: binary.LittleEndian.AppendUint64(nil, i+1)}))
	}
	if got := len(c.next(2).Messages); got > 20_000 {
		t.Errorf("%d messages wait", got)
	}
	p := &command{data: "a"}
	c.cores[1].Propose(proposals(p))
	c.settle()
	if got := fmt.Sprint(c.applied[2]); c.done[p] == 0 || got != "[a]" {
		t.Errorf("behind that node 2 has applied %s", got)
	}
}
