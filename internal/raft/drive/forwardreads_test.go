package drive

import (
	"encoding/binary"
	"testing"

	"go.etcd.io/raft/v3"
)

// A leader that was lost may start again with an older program, which takes no reads of others.
func TestNoReadsGoToALostLeader(t *testing.T) {
	_, d := newFake(t, 1, 2, 3)
	d.readForwardTarget.Store(3)
	d.PeerDisconnected(2)
	if to := d.readForwardTarget.Load(); to != 3 {
		t.Errorf("after the loss of another member reads go to node %d", to)
	}
	d.PeerDisconnected(3)
	if to := d.readForwardTarget.Load(); to != raft.None {
		t.Errorf("the next reads go to node %d, which was lost", to)
	}
}

// A node that does not lead any more refuses reads. They wait here again, and the next ones do not go there.
func TestRefusedReadComesBack(t *testing.T) {
	f, d := newFake(t, 1, 2, 3)
	d.readForwardTarget.Store(3)
	e := &ended{}
	if unsent := d.sendCalls(3, KindQuery, []*Call{{Group: d.Group, Waiter: e}}); len(unsent) != 0 {
		t.Fatal("the read was not sent")
	}
	reply := binary.LittleEndian.AppendUint64(nil, 1) // the first id
	if err := d.Node.HandleReply(3, append(reply, 1, replyNotLeader, 0, 0)); err != nil {
		t.Fatal(err)
	}
	if in := f.inbox.Take(); e.n != 0 || len(in.reads) != 1 {
		t.Errorf("the read has ended %d times, and %d wait", e.n, len(in.reads))
	}
	if to := d.readForwardTarget.Load(); to != raft.None {
		t.Errorf("the next reads go to node %d, which does not lead", to)
	}
}
