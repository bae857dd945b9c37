package replica_test

import (
	"fmt"
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// sent proposes a command on node 1. It returns the members that receive entries before any flush, and whether the command has
// completed by then.
func (c *cluster) sent(data string) (to []uint64, done bool) {
	c.t.Helper()
	c.hold = func(m *pb.Message) bool {
		if m.GetType() == pb.MsgApp && len(m.GetEntries()) > 0 {
			to = append(to, m.GetTo())
		}
		return false
	}
	defer func() { c.hold = nil }()
	p := &command{data: data}
	c.cores[1].Propose(proposals(p))
	c.carryAll()
	return to, c.done[p] != 0
}

// newBusyCluster returns a cluster in which many groups write. Node 1 leads, and sends each entry immediately only to
// the responder, the follower that acknowledged first. Entries for the other follower are batched.
func newBusyCluster(t *testing.T) (c *cluster, responder, other uint64) {
	t.Helper()
	c = newCluster(t)
	c.elect(1)
	c.settle()
	for _, core := range c.cores {
		core.SetBusy(true)
	}
	if to, done := c.sent("0"); len(to) != 2 || !done {
		t.Fatalf("without a responder an entry goes to %v, done %v; want both", to, done)
	}
	to, done := c.sent("1")
	if len(to) != 1 || !done {
		t.Fatalf("the next entry goes to %v, done %v; want one", to, done)
	}
	return c, to[0], 5 - to[0]
}

func TestBusyLeaderBatchesEntriesForOtherFollowers(t *testing.T) {
	c, responder, other := newBusyCluster(t)
	if to, done := c.sent("2"); !slices.Equal(to, []uint64{responder}) || !done {
		t.Fatalf("an entry goes to %v, done %v; want the responder %d", to, done, responder)
	}
	full, _ := c.appends(c.settle)
	if want := []string{"0", "1", "2"}; full != 1 || !slices.Equal(c.applied[other], want) {
		t.Errorf("node %d has applied %v after %d messages with entries, want %v after 1", other, c.applied[other], full,
			want)
	}
	for i := range 31 {
		if to, _ := c.sent(fmt.Sprint(i)); len(to) != 1 {
			t.Fatalf("entry %d of 32 goes to %v, want one", i+1, to)
		}
	}
	if to, _ := c.sent("7"); len(to) != 2 {
		t.Errorf("the 32nd entry goes to %v, want both", to)
	}

	c.sent("8")
	c.cores[1].SetBusy(false)
	c.sent("9")
	if got, want := c.cores[other].Status().LastIndex, c.cores[1].Status().LastIndex; got != want {
		t.Errorf("after SetBusy(false): node %d has last index %d, want %d", other, got, want)
	}
}

func TestBusyLeaderReplacesSilentResponder(t *testing.T) {
	c, responder, other := newBusyCluster(t)
	c.cut[responder] = true
	if _, done := c.sent("late"); done {
		t.Fatal("an entry was committed by the leader alone")
	}
	c.settle()
	if got := c.applied[1]; got[len(got)-1] != "late" {
		t.Fatalf("the leader applied %v, want the entry committed by the other follower", got)
	}
	if to, done := c.sent("next"); !slices.Equal(to, []uint64{other}) || !done {
		t.Errorf("the next entry goes to %v, done %v; want node %d, which responds", to, done, other)
	}
	c.cut[responder] = false
	for range 3 {
		c.tick()
	}
	if got, want := c.applied[responder], c.applied[1]; !slices.Equal(got, want) {
		t.Errorf("node %d has applied %v after it was cut off, want %v", responder, got, want)
	}
}

// A follower with a pending read receives the entries up to the read index.
func TestBusyLeaderSendsEntriesForFollowerRead(t *testing.T) {
	c, _, other := newBusyCluster(t)
	r := &read{}
	c.cores[other].Read([]replica.Read{r})
	c.carryAll()
	index, last := c.reads[r], c.cores[other].Status().LastIndex
	if index == 0 || last < index {
		t.Errorf("read index = %d, but the follower's last index = %d", index, last)
	}
}

// The transfer target needs all entries, so they are sent without waiting for a full batch.
func TestBusyLeaderSendsEverythingForATransfer(t *testing.T) {
	c, _, other := newBusyCluster(t)
	must(t, c.cores[1].Transfer(other))
	c.carryAll()
	if !c.leads(other) {
		t.Errorf("node %d does not lead", other)
	}
}

// During a membership change, all members receive each entry immediately, because the responder may be removed.
func TestBusyLeaderDoesNotBatchDuringMembershipChange(t *testing.T) {
	c, _, other := newBusyCluster(t)
	request := &change{what: "l4", version: c.cores[1].Status().Version}
	c.cores[1].ChangeMembers(request)
	for range 12 {
		before := c.cores[1].Status().LastIndex
		c.carryAll()
		last := c.cores[1].Status().LastIndex
		if got := c.cores[other].Status().LastIndex; last > before && got != last {
			t.Fatalf("node %d: last index = %d, want the leader's %d", other, got, last)
		}
		if _, completions, err := c.end(1, request); completions > 0 {
			must(t, err)
			return
		}
		c.cores[1].Tick()
	}
	t.Fatal("the change did not complete")
}

// When both members acknowledge an entry before the leader's next Ready, the quicker one is the responder.
func TestResponderIsTheQuickerMember(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	c.settle()
	c.cores[1].SetBusy(true)
	var acks []*pb.Message
	c.hold = func(m *pb.Message) bool {
		if m.GetType() == pb.MsgAppResp {
			acks = append(acks, m)
			return true
		}
		return false
	}
	c.cores[1].Propose(proposals(&command{data: "0"}))
	c.carryAll()
	if len(acks) != 2 {
		t.Fatalf("got %d acknowledgements, want 2", len(acks))
	}
	for _, m := range acks {
		must(t, c.cores[1].Step(m.GetFrom(), m))
	}
	c.hold = nil
	c.carryAll()
	if to, _ := c.sent("1"); !slices.Equal(to, []uint64{acks[0].GetFrom()}) {
		t.Errorf("the next entry goes to %v, want node %d, which responded first", to, acks[0].GetFrom())
	}
}
