package node_test

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/transport"
)

func TestPeerWithoutHandshakeStatusIsRejected(t *testing.T) {
	virtual(t, func(t *testing.T) {
		n, p := besideFakeLeader(t, nil)
		g, err := n.StartGroup(1, &scripted{})
		if err != nil {
			t.Fatal(err)
		}
		eventually(t, "the group starts", func() bool { return len(g.Membership().Voters) == 2 })
		if err := p.Close(); err != nil {
			t.Fatal(err)
		}

		address := p.options.Members[1].Address
		listener, err := network.Listen(address)
		if err != nil {
			t.Fatal(err)
		}
		old, err := transport.New(transport.Options{
			ClusterID: "test", NodeID: 2, Incarnation: 7, Address: address,
			Dial: network.Dial, Listener: listener, Logger: slog.New(slog.DiscardHandler),
			Handler: struct{ transport.Handler }{p}, // hides the method Status
		})
		if err != nil {
			t.Fatal(err)
		}
		defer old.Close()
		old.SetPeer(1, p.options.Members[0].Address)
		old.Start()

		eventually(t, "the peer receives the remedy", func() bool {
			const want = "node 2 runs a release of Connect before 0.14: stop all members"
			return strings.Contains(fmt.Sprint(old.Stats()[0].LastError), want)
		})
		if n.Peers()[0].Connected {
			t.Error("the node is connected to an outdated peer")
		}
	})
}

func TestNodeOfThePreviousReleaseIsNotAddedAtTheNewestLevel(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newLevelCluster(t, 1, 0)
		c.wantLevel(15)
		address := network.Address()
		listener, err := network.Listen(address)
		if err != nil {
			t.Fatal(err)
		}
		old, err := transport.New(transport.Options{
			ClusterID: "test", NodeID: 2, Incarnation: 7, Address: address,
			Dial: network.Dial, Listener: listener, Logger: slog.New(slog.DiscardHandler),
			Handler: &fakePeer{}, // it states release 0.14
		})
		if err != nil {
			t.Fatal(err)
		}
		defer old.Close()
		old.Start()

		change := node.Change{Learn: []node.Member{{ID: 2, Address: address}}}
		_, err = c.groups[1].ChangeMembership(background(t), change, nil)
		if !errors.Is(err, node.ErrInvalidChange) || !strings.Contains(err.Error(), "needs Connect 0.15") {
			t.Errorf("got %v, want an invalid change that names the release", err)
		}
	})
}
