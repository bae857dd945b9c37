package node_test

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/transport"
)

// A member that cannot connect to this node cannot announce its commands, and is assumed to support all of them. If it connects and still
// announces nothing, it is treated as an old version.
func TestMemberThatCannotAnnounceItsCommands(t *testing.T) {
	virtual(t, func(t *testing.T) {
		own, other := listen(t), listen(t)
		o := node.Options{ClusterID: "test", ID: 1, Dir: t.TempDir(), PeerListener: own, Tick: tick, SegmentBytes: segmentBytes,
			Commands: map[string]string{"pay": "int"},
			Members:  []node.Member{{ID: 1, Address: own.Addr().String()}, {ID: 2, Address: other.Addr().String()}},
			Logger:   slog.New(slog.NewTextHandler(t.Output(), nil))}
		skipBootstrap(t, o)
		n, err := open(o)
		if err != nil {
			t.Fatal(err)
		}
		var reaches atomic.Bool
		reaches.Store(true)
		p := &fakePeer{frames: make(chan frame, 16), up: make(chan struct{}, 1)}
		p.Transport, err = transport.New(transport.Options{ClusterID: "test", NodeID: 2, Incarnation: 7,
			Address: other.Addr().String(), Listener: other, Handler: p, Logger: slog.New(slog.DiscardHandler),
			Dial: func(ctx context.Context, address string) (net.Conn, error) {
				if !reaches.Load() {
					return nil, errors.New("filtered")
				}
				return network.Dial(ctx, address)
			}})
		if err != nil {
			t.Fatal(err)
		}
		p.SetPeer(1, own.Addr().String())
		p.Start()
		t.Cleanup(func() { p.Close() })
		start := func() {
			if _, err := n.StartGroup(1, &scripted{}); err != nil {
				t.Fatal(err)
			}
		}
		start()
		eventually(t, "the group starts", func() bool { return n.Group(1).Status().LastIndex > 0 })
		reaches.Store(false)
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		if o.PeerListener, err = network.Listen(own.Addr().String()); err != nil {
			t.Fatal(err)
		}
		n = openNode(t, o)
		start()
		eventually(t, "node 1 gets a connection", func() bool { return len(n.Peers()) == 1 && n.Peers()[0].Connected })
		if lacking := private.Of(n).CommandMismatches(t.Context(), "pay"); len(lacking) != 0 {
			t.Errorf("CommandMismatches = %+v, want none while the member cannot connect", lacking)
		}
		reaches.Store(true)
		eventually(t, "the member without an announcement counts as old", func() bool {
			_ = p.SendUrgent(1, 0, 11, []byte{1, 0, 0, 0, 0, 0, 0, 0}) // a node heartbeat of 0.1; fails until it is connected
			return len(private.Of(n).CommandMismatches(t.Context(), "pay")) == 1
		})
	})
}

// A member announces its commands, and then restarts with a version that announces nothing. Its earlier announcement is discarded.
func TestDowngradeDiscardsAnnouncedCommands(t *testing.T) {
	virtual(t, func(t *testing.T) {
		n, p := besideFakeLeader(t, func(o *node.Options) {
			o.Commands, o.ElectionTicks = map[string]string{"pay": "int"}, 10
		})
		if _, err := n.StartGroup(1, &scripted{}); err != nil {
			t.Fatal(err)
		}
		sendHeartbeat := func(run byte) error { return p.SendUrgent(1, 0, 11, []byte{run, 0, 0, 0, 0, 0, 0, 0}) }
		if err := sendHeartbeat(1); err != nil {
			t.Fatal(err)
		}
		if err := p.SendUrgent(1, 0, 7, append(make([]byte, 8), `{"ask":"knows","commands":{"pay":"int"}}`...)); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the member has announced its commands", private.Of(n).PeerCommandsKnown)
		if lacking := private.Of(n).CommandMismatches(t.Context(), "pay"); len(lacking) != 0 {
			t.Fatalf("CommandMismatches = %+v, want none", lacking)
		}
		time.Sleep(10 * tick) // virtual time
		p.restart(t)
		eventually(t, "the member counts as old", func() bool {
			_ = sendHeartbeat(2) // fails until it is connected
			return len(private.Of(n).CommandMismatches(t.Context(), "pay")) == 1
		})
	})
}

func TestAnnouncementBeforeFirstHeartbeat(t *testing.T) {
	virtual(t, func(t *testing.T) {
		n, p := besideFakeLeader(t, func(o *node.Options) {
			o.Commands, o.ElectionTicks = map[string]string{"pay": "int"}, 10
		})
		if _, err := n.StartGroup(1, &scripted{}); err != nil {
			t.Fatal(err)
		}
		if err := p.SendUrgent(1, 0, 7, append(make([]byte, 8), `{"ask":"knows","commands":{"pay":"int"}}`...)); err != nil {
			t.Fatal(err)
		}
		for range 30 {
			if err := p.SendUrgent(1, 0, 11, []byte{1, 0, 0, 0, 0, 0, 0, 0}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(tick) // virtual time
		}
		if lacking := private.Of(n).CommandMismatches(t.Context(), "pay"); len(lacking) != 0 {
			t.Errorf("CommandMismatches = %+v, want none", lacking)
		}
	})
}

// A member sends heartbeats as soon as one lane is connected, but announces its commands only when all lanes are.
func TestMemberIsNotOldWhileItsAnnouncementIsPending(t *testing.T) {
	virtual(t, func(t *testing.T) {
		n, p := besideFakeLeader(t, func(o *node.Options) {
			o.Commands, o.ElectionTicks = map[string]string{"pay": "int"}, 10
		})
		if _, err := n.StartGroup(1, &scripted{}); err != nil {
			t.Fatal(err)
		}
		mismatchesAfter := func(ticks int) int {
			for range ticks {
				heartbeat := binary.LittleEndian.AppendUint64([]byte{1, 0, 0, 0, 0, 0, 0, 0}, uint64(time.Now().UnixNano()))
				if err := p.SendUrgent(1, 0, 11, heartbeat); err != nil {
					t.Fatal(err)
				}
				time.Sleep(tick) // virtual time
			}
			return len(private.Of(n).CommandMismatches(t.Context(), "pay"))
		}
		if mismatchesAfter(30) != 0 {
			t.Error("a member that is still connecting counts as lacking the command")
		}
		if mismatchesAfter(100) != 1 {
			t.Error("a member that never announces counts as supporting the command")
		}
	})
}
