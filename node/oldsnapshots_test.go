package node_test

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"log/slog"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/clusterid"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/transport"
)

// A leader of an earlier release delegates large snapshot transfers to its followers. After an error response, it sends the snapshot
// itself.
func TestFollowerDeclinesToSendForAnOldLeader(t *testing.T) {
	virtual(t, func(t *testing.T) {
		const kindControl, kindResponse = 7, 8
		_, g, leader := underFakeLeader(t)
		for i, request := range []string{`{"ask":"offer"}`, `{"ask":"send","to":3,"message":"AAAA"}`, `{"ask":"sending","to":3}`} {
			id := binary.LittleEndian.AppendUint64(nil, uint64(i+1))
			if err := leader.Send(1, 1, kindControl, append(id, request...)); err != nil {
				t.Fatal(err)
			}
			f := leader.next(t)
			for f.kind != kindResponse {
				f = leader.next(t)
			}
			var response struct{ Code string }
			body, hasID := bytes.CutPrefix(f.payload, id)
			if err := json.Unmarshal(body, &response); err != nil || !hasID || response.Code == "" {
				t.Errorf("response to %s = %q, want its ID and an error code", request, f.payload)
			}
		}
		if s := g.Status(); s.Failed != "" || s.Leader != 2 {
			t.Errorf("status = %+v, want a healthy follower of node 2", s)
		}
	})
}

// In earlier releases, a follower can send its snapshot on the leader's behalf. The receiver must accept such a snapshot.
func TestSnapshotFromOldFollowerIsAccepted(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, behind, leader := lacksEntries(t)
		follower := 1 + 2 + 3 - behind - leader
		c.agree()
		index, err := c.groups[follower].Snapshot(background(t))
		if err != nil {
			t.Fatal(err)
		}
		snapshot, file := node.NewestSnapshot(c.groups[follower])
		m := &pb.Message{Type: pb.MsgSnap.Enum(), From: &leader, To: &behind, Term: new(c.groups[leader].Status().Term),
			Snapshot: snapshot}
		c.stopAllBut(behind)
		c.start(behind)

		address := c.options.Members[follower-1].Address
		listener, err := network.Listen(address)
		if err != nil {
			t.Fatal(err)
		}
		cluster := clusterid.ID{Name: "test", UUID: c.nodes[behind].Cluster().UUID}.Handshake(0)
		old := &fakePeer{}
		old.Transport, err = transport.New(transport.Options{Dial: network.Dial, ClusterID: cluster, NodeID: follower, Incarnation: 7,
			Address: address, Listener: listener, Handler: old, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		defer old.Close()
		old.SetPeer(behind, c.options.Members[behind-1].Address)
		old.Start()
		g := c.groups[behind]
		c.within("the member has started", func() bool { return g.Status().Term != 0 })
		if err := old.SendSnapshot(t.Context(), behind, 1, m, int64(len(file)), bytes.NewReader(file)); err != nil {
			t.Fatal(err)
		}
		c.within("the member restores the snapshot", func() bool { return g.Status().Applied == index })
	})
}
