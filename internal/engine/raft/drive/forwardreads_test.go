package drive

import (
	"encoding/binary"
	"testing"

	"go.etcd.io/raft/v3"
)

// A disconnected leader may restart with an older binary that does not accept forwarded reads.
func TestReadsAreNotForwardedToDisconnectedLeader(t *testing.T) {
	_, d := newFake(t, 1, 2, 3)
	d.readForwardTarget.Store(3)
	d.PeerDisconnected(2)
	if to := d.readForwardTarget.Load(); to != 3 {
		t.Errorf("readForwardTarget = %d after another member disconnected, want 3", to)
	}
	d.PeerDisconnected(3)
	if to := d.readForwardTarget.Load(); to != raft.None {
		t.Errorf("readForwardTarget = %d after it disconnected, want none", to)
	}
}

// A former leader rejects forwarded reads. They are queued locally again, and later reads are not forwarded to it.
func TestRejectedReadIsRequeued(t *testing.T) {
	f, d := newFake(t, 1, 2, 3)
	d.readForwardTarget.Store(3)
	e := &recordingWaiter{}
	if unsent := d.sendCalls(3, KindQuery, []*Call{{Group: d.Group, Waiter: e}}); len(unsent) != 0 {
		t.Fatal("the read was not sent")
	}
	reply := binary.LittleEndian.AppendUint64(nil, 1) // the first request ID
	if err := d.Node.HandleReply(3, append(reply, 1, replyNotLeader, 0, 0)); err != nil {
		t.Fatal(err)
	}
	if in := f.inbox.Take(); e.n != 0 || len(in.reads) != 1 {
		t.Errorf("got %d completions and %d queued reads, want 0 and 1", e.n, len(in.reads))
	}
	if to := d.readForwardTarget.Load(); to != raft.None {
		t.Errorf("readForwardTarget = %d after a rejection, want none", to)
	}
}
