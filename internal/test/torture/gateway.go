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

// startGateway listens on the address under which all other nodes know a node. It identifies the dialling node by the
// hello that starts every peer connection (package transport has the layout). So a node that joins later
// gets its own links, although all nodes learn the same address from the membership.
func (n *network) startGateway(slot int) (*relay.Relay, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	return relay.Start(listener, func(ctx context.Context, conn net.Conn) { n.serve(ctx, conn, slot) }), nil
}

// serve passes a connection to its link. A connection from an unknown node is closed.
func (n *network) serve(ctx context.Context, conn net.Conn, slot int) {
	const patience = 10 * time.Second // a paused node may be slow to say its hello
	if err := conn.SetReadDeadline(time.Now().Add(patience)); err != nil {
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

// readHello reads as much of a hello as tells the id of the dialler, and returns what it has read.
func readHello(r io.Reader) (id uint64, read []byte, err error) {
	const magic, prefixBytes = "CNCTPEER", 16
	read = make([]byte, prefixBytes+8)
	if _, err := io.ReadFull(r, read); err != nil {
		return 0, nil, err
	}
	if !bytes.HasPrefix(read, []byte(magic)) {
		return 0, nil, fmt.Errorf("a hello that begins with %q", read[:len(magic)])
	}
	return binary.LittleEndian.Uint64(read[prefixBytes:]), read, nil
}
