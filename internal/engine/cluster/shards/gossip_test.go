package shards

import (
	"encoding/binary"
	"errors"
	"reflect"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/cluster/placement"
	"github.com/connectraft/connect/internal/engine/raft/drive"
)

func TestGossipEncoding(t *testing.T) {
	s := placement.Shard{Group: 2, Version: 3, Term: 4, Leader: 5, Voters: []uint64{5, 1 << 62}, Learners: []uint64{6}, Outgoing: []uint64{7}}
	want := &placement.Report{DiskFull: true, Silence: map[uint64]time.Duration{7: time.Hour},
		Replicas: []placement.Replica{{Shard: s, Applied: 8, SnapshotBytes: 9}}}
	payload := encodeGossip(want)
	if got, err := decodeGossip(payload); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("decoded %+v, %v; want %+v", got, err, want)
	}
	malformed := [][]byte{binary.AppendUvarint([]byte{0}, 1<<60)}
	for n := range payload {
		malformed = append(malformed, payload[:n])
	}
	for _, b := range malformed {
		if _, err := decodeGossip(b); !errors.Is(err, drive.ErrFrame) {
			t.Errorf("decoding %x: %v, want ErrFrame", b, err)
		}
	}
}

func TestGossipIsSentEverySecondAndAfterChanges(t *testing.T) {
	f, d := newFake(t, 1)
	f.peers = []uint64{2}
	f.startAsShard(d)
	g, posts := gossip{node: d.Node}, f.posts
	expect := func(ticks, frames int) {
		t.Helper()
		f.tick(ticks)
		f.sent = nil
		g.UpdateGossip()
		if len(f.sent) != frames || f.posts != posts {
			t.Errorf("sent %d frames and woke the group %d times, want %d and 0", len(f.sent), f.posts-posts, frames)
		}
	}
	expect(1, 1)
	expect(999, 0)
	expect(1, 1)
	d.Leader.Store(1)
	expect(1, 1)
	expect(1, 0)
}

func TestShardMapPrefersVersionThenTerm(t *testing.T) {
	f, d := newFake(t, 1)
	n, g := d.Node, gossip{node: d.Node}
	n.Shards.Count = 1
	receive := func(from uint64, s placement.Shard) {
		f.must(n.HandleLivenessFrame(from, drive.KindHeartbeat, append(binary.LittleEndian.AppendUint64(nil, 1), make([]byte, 2*8+1)...), nil))
		if err := g.HandleGossip(from, encodeGossip(&placement.Report{Replicas: []placement.Replica{{Shard: s}}})); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(want placement.Shard) {
		t.Helper()
		g.UpdateGossip()
		if got := n.ShardMap().Shards; len(got) != 1 || !reflect.DeepEqual(got[2], want) {
			t.Errorf("ShardMap().Shards = %+v, want only %+v", got, want)
		}
	}
	leader, candidate := placement.Shard{Group: 2, Version: 5, Term: 2, Leader: 2}, placement.Shard{Group: 2, Version: 5, Term: 3}
	receive(2, leader)
	receive(3, placement.Shard{Group: 2, Version: 4, Term: 9})
	receive(4, placement.Shard{Group: 3, Version: 1}) // not a shard
	expect(leader)
	receive(3, candidate)
	expect(candidate)

	f.tick(n.ElectionTicks) // all peers time out
	expect(placement.Shard{Group: 2, Version: 5})
	receive(2, leader) // the unreachable candidate's term is ignored
	expect(leader)
}
