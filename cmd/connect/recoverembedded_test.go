package main_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"path/filepath"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

// embeddedCounter counts its commands.
type embeddedCounter struct{ n uint8 }

func (c *embeddedCounter) Apply(statemachine.Meta, []byte) ([]byte, error) {
	c.n++
	return c.Query(nil)
}

func (c *embeddedCounter) Query([]byte) ([]byte, error) { return []byte{c.n}, nil }
func (c *embeddedCounter) Snapshot(w io.Writer) error   { return binary.Write(w, binary.BigEndian, c.n) }
func (c *embeddedCounter) Restore(r io.Reader) error    { return binary.Read(r, binary.BigEndian, &c.n) }

// This follows "Recover from a lost quorum" in docs/embedding.md. Two of five members survive, and only one has the last writes.
func TestRecoverAnEmbeddedCluster(t *testing.T) {
	root, closedPort := t.TempDir(), nettest.Address(t)
	dir := func(id uint64) string { return filepath.Join(root, fmt.Sprint(id)) }
	nettest.Virtual(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		ok := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}

		var members []node.Member
		for id := range uint64(5) {
			members = append(members, node.Member{ID: id + 1, Address: nettest.Address(t)})
		}
		nodes, joins := map[uint64]*node.Node{}, false
		start := func(m node.Member) {
			n, err := node.Open(node.Options{ClusterID: "embedded", ID: m.ID, Dir: dir(m.ID), Members: members, Join: joins,
				SegmentBytes: 128 << 10, PeerListener: nettest.ListenAt(t, m.Address), PeerDial: nettest.Network(t).Dial})
			ok(n, err)
			t.Cleanup(func() { _ = n.Close() })
			nodes[m.ID] = n
			ok(n.StartGroup(1, new(embeddedCounter)))
			ok(n.StartGroup(2, new(embeddedCounter)))
		}
		increment := func(id uint64, want byte) {
			t.Helper()
			for _, g := range nodes[id].Groups() {
				ok(nil, g.WaitReady(ctx))
				ok(nil, g.TransferLeadership(ctx, id))
				if r, err := g.Propose(ctx, nil); err != nil || r.Answer[0] != want {
					t.Fatalf("node %d, group %d: got %v, %v; want %d", id, g.ID(), r.Answer, err, want)
				}
			}
		}

		for _, m := range members {
			start(m)
		}
		increment(1, 1)
		increment(2, 2)
		ok(nil, nodes[1].Close())
		increment(2, 3)
		for _, n := range nodes {
			ok(nil, n.Close())
		}

		command := []string{"recover", "--admin", closedPort, dir(1), dir(2)}
		expect(t, 0, command...)
		expect(t, 0, append(command, "--apply")...)

		start(members[1])
		increment(2, 4)
		joins = true
		start(members[0])
		for _, g := range nodes[2].Groups() {
			ok(g.ChangeMembership(ctx, node.Change{Add: members[:1]}, nil))
		}
		increment(1, 5)
	})
}
