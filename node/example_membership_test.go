package node_test

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

// addEverywhere adds a member to all groups of n, first to group 1.
func addEverywhere(ctx context.Context, n *node.Node, m node.Member) error {
	for _, g := range n.Groups() {
		if _, err := g.ChangeMembership(ctx, node.Change{Add: []node.Member{m}}, nil); err != nil {
			return err
		}
	}
	return nil
}

// removeEverywhere removes a member from all groups of n, last from group 1.
func removeEverywhere(ctx context.Context, n *node.Node, id uint64) error {
	for _, g := range slices.Backward(n.Groups()) {
		if _, err := g.ChangeMembership(ctx, node.Change{Remove: []uint64{id}}, nil); err != nil {
			return err
		}
	}
	return nil
}

// Node 2 replaces node 1 in a cluster with two groups.
func ExampleGroup_ChangeMembership() {
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
	dir, err := os.MkdirTemp("", "example")
	check(err)
	defer os.RemoveAll(dir)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	start := func(id uint64) (*node.Node, node.Member) {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		check(err)
		self := node.Member{ID: id, Address: listener.Addr().String()}
		n, err := node.Open(node.Options{ClusterID: "example", ID: id, Dir: filepath.Join(dir, fmt.Sprint(id)),
			Members: []node.Member{self}, Join: id > 1, PeerListener: listener, SegmentBytes: 1 << 20,
			Machines: func(uint64) (statemachine.Machine, error) { return new(adder), nil }})
		check(err)
		_, err = n.StartGroup(1, new(adder))
		check(err)
		return n, self
	}
	old, _ := start(1)
	check(old.CreateGroup(ctx, 2))
	replacement, member := start(2)
	defer replacement.Close()

	check(addEverywhere(ctx, old, member))
	check(removeEverywhere(ctx, replacement, 1))
	check(old.Close())

	for _, g := range replacement.Groups() {
		for _, voter := range g.Membership().Voters {
			fmt.Println("group", g.ID(), "has voter", voter.ID)
		}
	}
	// Output:
	// group 1 has voter 2
	// group 2 has voter 2
}
