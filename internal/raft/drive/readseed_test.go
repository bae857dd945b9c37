package drive

import (
	"bytes"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
)

// run is a process that draws a number of its own and keeps the rounds of reads that it asks for.
type run struct {
	*fake
	number uint64
	asked  [][]byte
}

func (l *run) Random() uint64 { return l.number }

func (l *run) SendRaft(_, _ uint64, messages []*pb.Message) {
	for _, m := range messages {
		if m.GetType() == pb.MsgReadIndex {
			l.asked = append(l.asked, m.GetEntries()[0].GetData())
		}
	}
}

// A node that starts again may get the answer to a question from before the restart: what was written since is not in it. So the
// rounds of two runs have different ids.
func TestRoundsOfTwoRunsDiffer(t *testing.T) {
	var asked [][]byte
	for number := range uint64(2) {
		f, d := newFake(t, 1, 2, 3)
		l := &run{fake: f, number: 1000 * (number + 1)}
		d.Node.Process, d.Node.Network = l, l
		if err := d.startCore(); err != nil {
			t.Fatal(err)
		}
		c := &testMember{f, d, &memSnapshots{}}
		c.work()
		c.follow()
		if len(l.asked) != 1 {
			t.Fatalf("a node that has a leader asks for %d rounds, want that of its first read", len(l.asked))
		}
		asked = append(asked, l.asked[0])
	}
	if bytes.Equal(asked[0], asked[1]) {
		t.Errorf("both runs ask for the round %x", asked[0])
	}
}
