package node_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"log"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/connectraft/connect/node"
)

// startAdders starts a cluster whose group 1 is an adder, and waits until it is ready. stop closes it and deletes its data.
func startAdders(ctx context.Context, size uint64) (nodes []*node.Node, stop func()) {
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		log.Fatal(err)
	}

	var members []node.Member
	var listeners []net.Listener
	for i := range size {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			log.Fatal(err)
		}
		listeners = append(listeners, listener)
		members = append(members, node.Member{ID: i + 1, Address: listener.Addr().String()})
	}

	for i, m := range members {
		n, err := node.Open(node.Options{ClusterID: "example", ID: m.ID, Dir: filepath.Join(dir, fmt.Sprint(m.ID)),
			Members: members, PeerListener: listeners[i], SegmentBytes: 1 << 20})
		if err != nil {
			log.Fatal(err)
		}
		if _, err := n.StartGroup(1, new(adder)); err != nil {
			log.Fatal(err)
		}
		nodes = append(nodes, n)
	}

	for _, n := range nodes {
		if err := n.Group(1).WaitReady(ctx); err != nil {
			log.Fatal(err)
		}
	}
	return nodes, func() {
		for _, n := range nodes {
			n.Close()
		}
		os.RemoveAll(dir)
	}
}

// addCommand returns the command that adds a number to an adder's sum.
func addCommand(number uint64) []byte { return binary.BigEndian.AppendUint64(nil, number) }

// A session retries a command whose outcome is unknown, as after a leader change, and the group applies it only once.
func ExampleGroup_OpenSession() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	nodes, stop := startAdders(ctx, 1)
	defer stop()

	session, err := nodes[0].Group(1).OpenSession(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer session.Close(ctx)

	for _, number := range []uint64{40, 2} {
		result, err := session.Propose(ctx, addCommand(number))
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(binary.BigEndian.Uint64(result.Answer))
	}
	// Output:
	// 40
	// 42
}

// Every member serves reads at every level. The level decides which writes the response reflects, and what the read costs.
func ExampleGroup_Read() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	nodes, stop := startAdders(ctx, 1)
	defer stop()
	group := nodes[0].Group(1)

	written, err := group.Propose(ctx, addCommand(42))
	if err != nil {
		log.Fatal(err)
	}
	read := func(level node.ReadLevel) uint64 {
		result, err := group.Read(ctx, nil, level)
		if err != nil {
			log.Fatal(err)
		}
		return binary.BigEndian.Uint64(result.Answer)
	}

	// Both reflect every acknowledged write. A lease saves the leader a round of heartbeats, but relies on the clocks' rates.
	fmt.Println(read(node.Linearizable), read(node.Lease))
	// This waits until the node has applied the write, and contacts no peer.
	fmt.Println(read(node.AtLeast(written.Index)))
	// This may miss the writes of the last second, so it returns 0 or 42.
	read(node.Stale(time.Second))
	// Output:
	// 42 42
	// 42
}

// A program that has its own RPC layer uses the advice to tell its client whether to retry, and where.
func ExampleAdviceOf() {
	for _, err := range []error{node.ErrOverloaded, node.ErrClosed, node.ErrUnknown, node.ErrTooLarge} {
		switch advice := node.AdviceOf(err); {
		case advice.Outcome == node.Unknown:
			fmt.Println("may have been applied: retry only an idempotent command")
		case advice.Ask == node.RetryOnAnyNode:
			fmt.Println("not applied: retry after a short delay")
		case advice.Ask == node.RetryOnAnotherNode:
			fmt.Println("not applied: retry on another node")
		case advice.Ask == node.RetryOnLeader:
			fmt.Println("not applied: retry on node", advice.Leader)
		default:
			fmt.Println("not applied: do not retry")
		}
	}
	// Output:
	// not applied: retry after a short delay
	// not applied: retry on another node
	// may have been applied: retry only an idempotent command
	// not applied: do not retry
}

// A node transfers its leadership before it closes, so that the others need not wait for an election.
func ExampleNode_Drain() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	nodes, stop := startAdders(ctx, 3)
	defer stop()
	leaving := nodes[0]
	if err := leaving.Group(1).TransferLeadership(ctx, 1); err != nil { // on a follower, Drain has nothing to transfer
		log.Print(err)
	}

	if err := leaving.Drain(ctx); err != nil {
		log.Print(err) // close the node anyway
	}
	fmt.Println("is the leader:", leaving.Group(1).IsLeader())
	if err := leaving.Close(); err != nil {
		log.Fatal(err)
	}

	_, err := nodes[1].Group(1).Read(ctx, nil, node.Linearizable)
	fmt.Println("the others serve:", err == nil)
	// Output:
	// is the leader: false
	// the others serve: true
}
