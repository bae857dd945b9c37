package drive

import (
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/slow"
	"github.com/connectraft/connect/transport"
)

// If leadership keeps returning to a node, the delay between its transfers grows exponentially.
func TestTransferBackoff(t *testing.T) {
	const timeout = 10
	var s TransferBackoff
	now := int64(1000)
	for i, want := range []int64{50, 100, 200, 400, 600, 600} {
		s.Start(now, timeout)
		if pause := s.until - now; pause != want {
			t.Errorf("backoff after transfer %d = %d ticks, want %d", i+1, pause, want)
		}
		now = s.until
	}
	now += backoffMaxTimeouts*timeout + 1
	if s.Start(now, timeout); s.until-now != 50 {
		t.Errorf("backoff after a long pause = %d ticks, want 50", s.until-now)
	}
}

// wire is a network that records the last node heartbeat and the first leadership transfer target.
type wire struct {
	*fake
	heartbeat  []byte
	transferee uint64
}

func (w *wire) SendUrgent(_, _ uint64, kind transport.Kind, payload []byte) error {
	if kind == KindHeartbeat {
		w.heartbeat = payload
	}
	return nil
}

func (w *wire) SendRaft(to, _ uint64, messages []*pb.Message) {
	for _, m := range messages {
		if m.GetType() == pb.MsgTimeoutNow && w.transferee == 0 {
			w.transferee = to
		}
	}
}

// An election needs fsyncs too, so a leader whose disk hangs transfers leadership only to a member with a faster disk.
func TestLeaderTransfersOnlyToFasterDisk(t *testing.T) {
	// The duration of each fsync, in ticks. Fsyncs run back to back, and SyncTimeout is 10 ticks.
	const (
		fast = 1
		hung = 1000
		down = -1 // the node is silent
	)
	for name, test := range map[string]struct {
		syncs      [3]int // fsync durations of the leader and nodes 2 and 3
		transferee uint64 // the expected transfer target, or 0 for none
		at         int    // the expected tick of the transfer
	}{
		"the others are healthy":       {[3]int{hung, fast, fast}, 2, 11},
		"all are slow":                 {syncs: [3]int{13, 13, 13}},
		"all are very slow":            {syncs: [3]int{70, 70, 70}},
		"all hang":                     {syncs: [3]int{hung, hung, hung}},
		"the others are barely faster": {syncs: [3]int{13, 9, 9}},
		"no quorum is faster":          {syncs: [3]int{13, fast, 13}},
		"the third member is down":     {syncs: [3]int{13, fast, down}},
		"the others are only slow":     {[3]int{hung, 13, 13}, 2, 24},
		"one other is healthy":         {[3]int{hung, hung, fast}, 3, 50},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTestMember(t)
			c.lead()
			status := c.core.Status()
			c.receiveMessage(3, &pb.Message{Type: pb.MsgAppResp.Enum(), Term: &status.Term, Index: &status.LastIndex})
			own := &wire{fake: c.fake}
			c.Node.Network = own
			var heartbeats [3]func(syncing time.Duration) []byte
			for i := 1; i < len(heartbeats); i++ {
				f, d := newFake(t, 1, 2, 3)
				w := &wire{fake: f}
				f.peers, d.Node.Network = []uint64{1}, w
				heartbeats[i] = func(syncing time.Duration) []byte {
					d.Node.OnTick(false, syncing)
					return w.heartbeat
				}
			}
			now := 0
			for own.transferee == 0 && now < 300 {
				now++
				syncing := func(i int) time.Duration { return time.Duration(now%test.syncs[i]) * c.Node.Tick }
				for i := 1; i < len(heartbeats); i++ {
					if test.syncs[i] == down {
						continue
					}
					heartbeat := heartbeats[i](syncing(i))
					if err := c.Node.handleHeartbeat(uint64(i+1), heartbeat); err != nil {
						t.Fatal(err)
					}
					c.receiveMessage(uint64(i+1), &pb.Message{Type: pb.MsgHeartbeatResp.Enum(), Term: &status.Term})
				}
				c.Node.OnTick(false, syncing(0))
				c.Driver.tick(c.Node.Disk.Stalled.Load())
			}
			if own.transferee != test.transferee || own.transferee != 0 && now != test.at {
				t.Errorf("after %d ticks: transfer target = %d, want %d after %d", now, own.transferee, test.transferee, test.at)
			}
		})
	}
}

// A slow member that receives leadership keeps it for at least a minute. A leader therefore skips it as a transfer target,
// unless commands would have to wait for the other member. Node 2 avoids leading, and would otherwise win the tie.
func TestTransferSkipsMemberThatAvoidsLeading(t *testing.T) {
	full := func(c *testMember) { c.Node.Disk.SetShortage(OnlySmall) }
	snapshot := func(c *testMember) {
		for _, id := range []uint64{2, 3} {
			c.HandlePermitMessage(id, PermitMessage{Kind: permitRelease, Term: c.core.Status().Term, SnapshotIndex: 1})
		}
		c.work()
		c.expectPause(c.Node.shortPause(), 0)
		c.enterPhase(phaseWriting)
		c.Applier.MarkBusy()
		c.Driver.tickBlockingSnapshot()
	}
	for name, test := range map[string]struct {
		reason                 func(*testMember)
		lags, avoids, declines bool // behavior of node 3
		transferee             uint64
	}{
		"a full disk":        {reason: full, transferee: 3},
		"a snapshot":         {reason: snapshot, transferee: 3},
		"node 3 lags":        {reason: full, lags: true, transferee: 2},
		"node 3 declines":    {reason: full, declines: true, transferee: 2},
		"both avoid leading": {reason: full, avoids: true, transferee: 2},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTestMember(t)
			c.lead()
			status := c.core.Status()
			if !test.lags {
				c.receiveMessage(3, &pb.Message{Type: pb.MsgAppResp.Enum(), Term: &status.Term, Index: &status.LastIndex})
			}
			own := &wire{fake: c.fake}
			c.Node.Network = own
			receiveHeartbeats := func() {
				for id := uint64(2); id <= 3; id++ {
					report := slow.Report{Avoids: id == 2 || test.avoids}
					if err := c.Node.handleHeartbeat(id, report.Append(make([]byte, 3*8+1))); err != nil {
						t.Fatal(err)
					}
					c.receiveMessage(id, &pb.Message{Type: pb.MsgHeartbeatResp.Enum(), Term: &status.Term})
				}
			}
			receiveHeartbeats()
			test.reason(c)
			for range 10 * c.Node.ElectionTicks {
				if receiveHeartbeats(); own.transferee == 3 && test.declines {
					own.transferee = 0
				}
				c.tick(1)
			}
			if own.transferee != test.transferee {
				t.Errorf("transfer target = %d, want %d", own.transferee, test.transferee)
			}
		})
	}
}

// A disk still counts as slow between slow fsyncs, but only for a limited time.
func TestSlowFsyncExpires(t *testing.T) {
	_, d := newFake(t, 1, 2, 3)
	n := d.Node
	n.OnTick(false, time.Second)
	for range n.forwardTimeoutTicks() - 1 {
		n.OnTick(false, 0)
	}
	if got := time.Duration(n.Disk.slowest.Load()); got != time.Second {
		t.Errorf("slowest fsync = %v, want 1s", got)
	}
	if n.OnTick(false, 0); n.Disk.slowest.Load() != 0 {
		t.Error("the slow fsync did not expire")
	}
}
