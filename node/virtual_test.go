package node_test

import (
	"flag"

	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/node"
)

// The nodes of these tests have real goroutines and files, but a virtual clock and a network in memory. The clock advances only
// while every goroutine waits, so a slow machine or disk cannot cause an election or a timeout, and a test that blocks forever
// fails immediately. tcp_test.go has real sockets.

// network is shared by all tests. No two of them have the same address.
var network memnet.Network

func init() {
	flag.BoolVar(&network.Jitter, "node.jitter", false, "give each write to the network a random latency, often none")
}

// The tests inside and outside of the package share these.
var virtual, virtually = node.Virtual, node.Virtually

// open opens a node on the in-memory network.
func open(o node.Options) (*node.Node, error) { return node.Open(onNetwork(o)) }

// onNetwork puts a node on the in-memory network. It panics if another listener has the node's address.
func onNetwork(o node.Options) node.Options {
	if o.PeerDial == nil {
		o.PeerDial = network.Dial
	}
	for _, m := range o.Members {
		if m.ID == o.ID && o.PeerListener == nil {
			l, err := network.Listen(m.Address)
			if err != nil {
				panic(err)
			}
			o.PeerListener = l
		}
	}
	return o
}
