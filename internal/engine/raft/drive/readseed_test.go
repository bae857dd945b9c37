package drive

import (
	"bytes"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
)

// seededProcess is a process with a fixed random number. It records the contexts of its ReadIndex requests.
type seededProcess struct {
	*fake
	number   uint64
	requests [][]byte
}

func (l *seededProcess) Random() uint64 { return l.number }

func (l *seededProcess) SendRaft(_, _ uint64, messages []*pb.Message) {
	for _, m := range messages {
		if m.GetType() == pb.MsgReadIndex {
			l.requests = append(l.requests, m.GetEntries()[0].GetData())
		}
	}
}

// After a restart, a node may receive the response to an earlier ReadIndex request, which misses later writes. Request IDs must
// therefore differ between runs.
func TestReadIndexIDsDifferAcrossRestarts(t *testing.T) {
	var requests [][]byte
	for number := range uint64(2) {
		f, d := newFake(t, 1, 2, 3)
		l := &seededProcess{fake: f, number: 1000 * (number + 1)}
		d.Node.Process, d.Node.Network = l, l
		if err := d.startCore(); err != nil {
			t.Fatal(err)
		}
		c := &testMember{f, d, &memSnapshots{}}
		c.work()
		c.follow()
		if len(l.requests) != 1 {
			t.Fatalf("sent %d ReadIndex requests, want 1", len(l.requests))
		}
		requests = append(requests, l.requests[0])
	}
	if bytes.Equal(requests[0], requests[1]) {
		t.Errorf("both runs used the request ID %x", requests[0])
	}
}
