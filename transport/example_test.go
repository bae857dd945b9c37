package transport_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/transport"
)

// eventHandler reports connections and requests on a channel.
type eventHandler chan string

// report drops the event if the channel is full, because a handler must not block.
func (h eventHandler) report(event string) {
	select {
	case h <- event:
	default:
	}
}

func (h eventHandler) PeerUp(peer, _ uint64) { h.report(fmt.Sprint("connected to node ", peer)) }

func (h eventHandler) HandleRequest(from, _ uint64, _ transport.Kind, payload []byte) {
	h.report(fmt.Sprintf("%s from node %d", payload, from))
}

func (eventHandler) PeerLost(uint64)                             {}
func (eventHandler) HandleRaft(_, _ uint64, _ []*raftpb.Message) {}

func (eventHandler) HandleSnapshot(context.Context, uint64, uint64, *raftpb.Message, int64, io.Reader) error {
	return errors.ErrUnsupported
}

func startTransport(id uint64, h transport.Handler) (t *transport.Transport, address string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	address = listener.Addr().String()
	t, err = transport.New(transport.Options{ClusterID: "example", NodeID: id, Address: address, Listener: listener, Handler: h,
		Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		log.Fatal(err)
	}
	t.Start()
	return t, address
}

// Two nodes connect, and node 1 sends a request to node 2.
func Example() {
	events1, events2 := make(eventHandler, 8), make(eventHandler, 8)
	node1, address1 := startTransport(1, events1)
	defer node1.Close()
	node2, address2 := startTransport(2, events2)
	defer node2.Close()

	node1.SetPeer(2, address2)
	node2.SetPeer(1, address1)
	fmt.Println(<-events1)
	fmt.Println(<-events2)

	const group, kind = 1, 1
	if err := node1.Send(2, group, kind, []byte("hello")); err != nil {
		log.Fatal(err)
	}
	fmt.Println(<-events2)
	// Output:
	// connected to node 2
	// connected to node 1
	// hello from node 1
}
