package node_test

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/transport"
)

// Nodes of earlier releases that cannot reach the leader relay commands and reads through other members. This release does not support
// that. It rejects such frames with "no leader", so the sender tries another node.
func TestLegacyRelayFramesAreRejected(t *testing.T) {
	virtual(t, func(t *testing.T) {
		_, _, peer := underFakeLeader(t)
		request := func(kind, responseKind transport.Kind, body []byte) []byte {
			t.Helper()
			id := binary.LittleEndian.AppendUint64(nil, uint64(kind))
			if err := peer.Send(1, 1, kind, append(id, body...)); err != nil {
				t.Fatal(err)
			}
			for {
				if f := peer.next(t); f.kind == responseKind && bytes.HasPrefix(f.payload, id) {
					return f.payload[len(id):]
				}
			}
		}
		const reply, control, controlResponse, pass, query = 2, 7, 8, 13, 14
		for kind, body := range map[transport.Kind][]byte{
			pass:  replica.AppendCommand([]byte{1}, replica.Command{Data: []byte("command")}),
			query: {1, 0, 0, 1, 'q'},
		} {
			if got := request(kind, reply, body); got[0] != 1 || got[1] != codeNotLeader {
				t.Errorf("reply to frame kind %d = %q, want codeNotLeader", kind, got)
			}
		}
		got := request(control, controlResponse, []byte(`{"ask":"members"}`))
		if !bytes.Contains(got, []byte(`"leader":2`)) || bytes.Contains(got, []byte(`"passes"`)) {
			t.Errorf("members response = %s, want leader 2 and no relay support", got)
		}
	})
}

// A node that is partitioned from the leader receives no entries, so CatchUp must wait until it reconnects.
func TestCatchUpWaitsWhilePartitionedFromLeader(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newLinkedCluster(t, 1, tick)
		group := func(id uint64) *node.Group { return c.nodes[id].Group(1) }
		c.within("all nodes serve", func() bool {
			return group(1).Ready() == nil && group(2).Ready() == nil && group(3).Ready() == nil
		})
		leader := group(1).Leader()
		cutOff := leader%3 + 1
		for _, ends := range [][2]uint64{{cutOff, leader}, {leader, cutOff}} {
			c.links[ends].set(true)
		}
		c.within("the follower has lost the leader", func() bool { return group(cutOff).Leader() == 0 })
		r, err := group(leader).Propose(background(t), number(1))
		if err != nil {
			t.Fatal(err)
		}
		caughtUp := make(chan error, 1)
		go func() { caughtUp <- group(cutOff).CatchUp(background(t)) }()
		for _, ends := range [][2]uint64{{cutOff, leader}, {leader, cutOff}} {
			c.links[ends].set(false)
		}
		if err := <-caughtUp; err != nil {
			t.Fatal(err)
		}
		if s := group(cutOff).Status(); s.Applied < r.Index {
			t.Errorf("Applied = %d after CatchUp, want at least %d", s.Applied, r.Index)
		}
	})
}
