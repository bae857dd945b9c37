package server_test

import (
	"bufio"
	"context"
	"io"
	"net"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/relay"
)

// frameClient is a connection that speaks frames.
type frameClient struct {
	t    *testing.T
	conn net.Conn
	in   *bufio.Reader
	next uint64
}

func frames(t *testing.T, address string) *frameClient {
	t.Helper()
	raw := dialAt(t, address)
	c := &frameClient{t: t, conn: raw.conn, in: raw.in}
	if _, err := c.conn.Write(wire.AppendPreamble(nil)); err != nil {
		t.Fatal(err)
	}
	return c
}

func (c *frameClient) send(f wire.Frame) {
	c.t.Helper()
	_ = c.conn.SetWriteDeadline(time.Now().Add(waitMax)) // the write tells when the connection is closed
	if _, err := c.conn.Write(wire.AppendFrame(nil, f)); err != nil {
		c.t.Fatal(err)
	}
}

func (c *frameClient) receive() wire.Frame {
	c.t.Helper()
	f, err := wire.ReadFrame(c.in, 1<<20)
	if err != nil {
		c.t.Fatal(err)
	}
	return f
}

// do sends a request and waits for its reply, which must be the next one.
func (c *frameClient) do(f wire.Frame) wire.Frame {
	c.t.Helper()
	c.next++
	f.ID = c.next
	c.send(f)
	reply := c.receive()
	if reply.ID != f.ID {
		c.t.Fatalf("got the reply to request %d, want %d", reply.ID, f.ID)
	}
	return reply
}

// breaking returns the address of a proxy whose connections break when so many bytes came back.
func breaking(t *testing.T, to string, bytes int64) string {
	t.Helper()
	truncate := func(_ context.Context, dst io.Writer, src io.Reader) { _, _ = io.CopyN(dst, src, bytes) }
	r := relay.Start(nettest.Listen(t), relay.To(nettest.Dialer(t), to, relay.Copy, truncate))
	t.Cleanup(r.Close)
	return r.Address()
}
