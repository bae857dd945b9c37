package torture

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/connectraft/connect/internal/test/relay"
)

// startGateway listens on a node's advertised peer address. It identifies the dialing node by the hello that starts every peer
// connection (see package transport). So a node that joins later gets its own links, although the membership gives all nodes
// the same address.
func (n *network) startGateway(slot int) (*relay.Relay, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	return relay.Start(listener, func(ctx context.Context, conn net.Conn) { n.serve(ctx, conn, slot) }), nil
}

// serve passes a connection to its link. A connection from an unknown node is closed.
func (n *network) serve(ctx context.Context, conn net.Conn, slot int) {
	const helloTimeout = 10 * time.Second // a paused node may be slow to send its hello
	if err := conn.SetReadDeadline(time.Now().Add(helloTimeout)); err != nil {
		return
	}
	id, hello, err := readHello(conn)
	if err != nil || conn.SetReadDeadline(time.Time{}) != nil {
		return
	}
	if from, ok := n.slot(id); ok && from != slot {
		n.links[from][slot].serve(ctx, conn, io.MultiReader(bytes.NewReader(hello), conn))
	}
}

// readHello reads a hello up to the dialer's ID, and also returns the bytes read.
func readHello(r io.Reader) (id uint64, read []byte, err error) {
	const magic, prefixBytes = "CNCTPEER", 16
	read = make([]byte, prefixBytes+8)
	if _, err := io.ReadFull(r, read); err != nil {
		return 0, nil, err
	}
	if !bytes.HasPrefix(read, []byte(magic)) {
		return 0, nil, fmt.Errorf("unexpected hello prefix %q", read[:len(magic)])
	}
	return binary.LittleEndian.Uint64(read[prefixBytes:]), read, nil
}
