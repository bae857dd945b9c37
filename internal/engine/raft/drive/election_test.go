package drive

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// A node without a leader waits for an election only while one is possible, and for at most one election timeout.
func TestLeaderless(t *testing.T) {
	const timeout = 10 // newFake's election timeout, in ticks
	for name, c := range map[string]struct {
		leader, lost uint64 // the current leader, and the ticks since it changed
		starting     bool
		reachable    []uint64
		want         bool
	}{
		"leader just lost":            {reachable: []uint64{2, 3}},
		"one of three is down":        {lost: timeout - 1, reachable: []uint64{3}},
		"election timeout elapsed":    {lost: timeout, reachable: []uint64{2, 3}, want: true},
		"partitioned":                 {want: true},
		"only a learner is reachable": {reachable: []uint64{4}, want: true},
		"not caught up since startup": {starting: true, reachable: []uint64{2, 3}, want: true},
		"leader is known":             {leader: 2, reachable: []uint64{2, 3}},
	} {
		t.Run(name, func(t *testing.T) {
			_, d := newFake(t, 1, 2, 3)
			if err := d.startCore(); err != nil {
				t.Fatal(err)
			}
			d.Node.Peers.now.Store(1000)
			for _, id := range c.reachable {
				d.Node.Peers.recordHeartbeat(id, 7)
			}
			d.Leader.Store(c.leader)
			d.LeaderSince.Store(1000 - int64(c.lost))
			d.CaughtUp.Store(!c.starting)
			if got := d.Leaderless(); got != c.want {
				t.Errorf("Leaderless() = %v, want %v", got, c.want)
			}
		})
	}
}

// A candidate waits for votes as long as the disks of a quorum need, and no longer.
func TestElectionTimeoutAllowsForSlowDisks(t *testing.T) {
	const down = -1
	for name, test := range map[string]struct {
		syncs    [3]time.Duration // the slowest fsyncs of the candidate and of nodes 2 and 3, in ticks
		from, to int              // the expected range of the campaign's duration, in ticks
	}{
		"all are fast":              {[3]time.Duration{2, 2, 2}, 10, 20},
		"one voter hangs":           {[3]time.Duration{0, 1000, 0}, 10, 20},
		"all are slow":              {[3]time.Duration{30, 30, 30}, 119, 130},
		"the only voter is slow":    {[3]time.Duration{0, 30, down}, 119, 130},
		"all other voters are down": {[3]time.Duration{30, down, down}, 10, 20},
	} {
		c := newTestMember(t)
		c.follow()
		c.receiveMessage(2, &pb.Message{Type: pb.MsgTimeoutNow.Enum(), Term: new(c.Term.Load())})
		if c.core.Status().Role != raft.StateCandidate {
			t.Fatalf("%s: status = %+v, want a candidate", name, c.core.Status())
		}
		c.Node.Disk.slowest.Store(int64(test.syncs[0] * c.Node.Tick))
		for id := uint64(2); id <= 3; id++ {
			if test.syncs[id-1] != down {
				c.Node.Peers.recordHeartbeat(id, 1)
				(*c.Node.Peers.known.Load())[id].slowest.Store(int64(test.syncs[id-1] * c.Node.Tick))
			}
		}
		ticks := 0
		for ; ticks < 1000 && c.core.Status().Role == raft.StateCandidate; ticks++ {
			c.tick(1)
		}
		if ticks < test.from || ticks > test.to {
			t.Errorf("%s: the campaign lasted %d ticks, want %d to %d", name, ticks, test.from, test.to)
		}
	}
}

// Slow disks do not delay the first election after a leader falls silent, even if its term has just started.
func TestSlowDisksDoNotDelayTheNextElection(t *testing.T) {
	c := newTestMember(t)
	c.follow()
	slow := int64(30 * c.Node.Tick)
	c.Node.Disk.slowest.Store(slow)
	c.Node.Peers.recordHeartbeat(3, 1)
	(*c.Node.Peers.known.Load())[3].slowest.Store(slow)
	c.tick(2 * c.Node.ElectionTicks)
	if s := c.core.Status(); s.Role != raft.StatePreCandidate {
		t.Errorf("the member does not campaign within two election timeouts: %+v", s)
	}
}

// A leader is overdue after one election timeout without a leader, but no sooner than two election timeouts after startup.
func TestLeaderIsOverdue(t *testing.T) {
	for _, c := range []struct {
		leader        uint64
		started, lost int64 // ticks ago; the election timeout is 10 ticks
		want          bool
	}{
		{0, 100, 9, false},
		{0, 100, 10, true},
		{0, 19, 100, false},
		{0, 20, 100, true},
		{2, 100, 100, false},
	} {
		_, d := newFake(t, 1, 2, 3)
		d.Node.Peers.now.Store(1000 - c.started)
		d.markRunning()
		d.Node.Peers.now.Store(1000)
		d.Leader.Store(c.leader)
		d.LeaderSince.Store(1000 - c.lost)
		if got := d.LeaderIsOverdue(); got != c.want {
			t.Errorf("%+v: LeaderIsOverdue() = %t", c, got)
		}
	}
}
