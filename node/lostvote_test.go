package node_test

import (
	"encoding/binary"
	"log/slog"
	"net"
	"os"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/transport"
)

// scriptedVoter is a member that says what the test has it say, and hands on what node 1 answers.
type scriptedVoter struct {
	*fakeVoter
	term    []byte // its answer to how far it is
	answers chan *pb.Message
}

func (v *scriptedVoter) HandleRequest(from, group uint64, kind transport.Kind, _ []byte) {
	if kind == 5 {
		_ = v.Send(from, group, 6, v.term)
	}
}

func (v *scriptedVoter) HandleRaft(_, _ uint64, messages []*pb.Message) {
	for _, m := range messages {
		select {
		case v.answers <- m:
		default:
		}
	}
}

// ask sends a message until node 1 answers with one of the given type, and returns that.
func (v *scriptedVoter) ask(t *testing.T, m *pb.Message, want pb.MessageType) (answer *pb.Message) {
	t.Helper()
	eventually(t, "node 1 answers", func() bool {
		v.SendRaft(1, 1, []*pb.Message{proto.CloneOf(m)})
		select {
		case answer = <-v.answers:
			return answer.GetType() == want && !answer.GetReject()
		case <-time.After(10 * time.Millisecond):
			return false
		}
	})
	return answer
}

// Node 1 of four votes for node 2 in term 9, which no other node has heard of, and loses its directory. The
// other two say that they know term 5. Node 2 may yet be elected with the vote of one of them and the lost one,
// so node 1 must acknowledge nothing to a leader between the two terms.
func TestLostVoteIsHonoured(t *testing.T) {
	virtual(t, func(t *testing.T) {
		listeners := []net.Listener{listen(t), listen(t), listen(t), listen(t)}
		o := node.Options{ClusterID: "test", ID: 1, Dir: t.TempDir(), PeerListener: listeners[0],
			Tick: tick, SyncTimeout: waitMax, SegmentBytes: 1 << 20,
			Logger: slog.New(slog.NewTextHandler(t.Output(), nil))}
		for i, l := range listeners {
			o.Members = append(o.Members, node.Member{ID: uint64(i + 1), Address: l.Addr().String()})
		}
		members, err := proto.Marshal(&pb.ConfState{Voters: []uint64{1, 2, 3, 4}})
		if err != nil {
			t.Fatal(err)
		}
		open := func(id, term, last uint64) *scriptedVoter {
			l := listeners[id-1]
			if l == nil {
				var err error
				if l, err = network.Listen(o.Members[id-1].Address); err != nil {
					t.Fatal(err)
				}
			}
			listeners[id-1] = nil
			v := &scriptedVoter{fakeVoter: &fakeVoter{id: id}, answers: make(chan *pb.Message, 64)}
			v.term = binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, term), last)
			if term > 0 {
				v.term = append(v.term, members...)
			}
			v.Transport, err = transport.New(transport.Options{Dial: network.Dial, ClusterID: "test", NodeID: id, Incarnation: id,
				Address: o.Members[id-1].Address, Listener: l, Handler: v, Logger: slog.New(slog.DiscardHandler)})
			if err != nil {
				t.Fatal(err)
			}
			v.SetPeer(1, o.Members[0].Address)
			v.Start()
			t.Cleanup(func() { v.Close() })
			return v
		}
		message := func(from, term uint64, kind pb.MessageType) *pb.Message {
			return &pb.Message{Type: &kind, From: &from, To: new(uint64(1)), Term: &term, Index: new(uint64(1)),
				LogTerm: new(uint64(1))}
		}

		n := openNode(t, o)
		two, three, four := open(2, 0, 0), open(3, 0, 0), open(4, 0, 0)
		startGroup(t, n)
		two.ask(t, message(2, 9, pb.MsgVote), pb.MsgVoteResp)
		for _, end := range []func() error{n.Close, two.Close, three.Close, four.Close,
			func() error { return os.RemoveAll(o.Dir) }} {
			if err := end(); err != nil {
				t.Fatal(err)
			}
		}

		o.PeerListener = nil
		three = open(3, 5, 1)
		open(4, 5, 1)
		startGroup(t, openNode(t, o))
		if m := three.ask(t, message(3, 7, pb.MsgApp), pb.MsgAppResp); m.GetTerm() <= 9 {
			t.Errorf("node 1 follows a leader of term %d, want that it knows a term above 9", m.GetTerm())
		}
	})
}
