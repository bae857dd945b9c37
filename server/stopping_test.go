package server_test

import (
	"bufio"
	"crypto/tls"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// begunCounter closes begun when it starts to apply a command, and finishes when the test releases it.
type begunCounter struct {
	slowCounter
	begun chan struct{}
}

func (c *begunCounter) Apply(m statemachine.Meta, command server.Command) (any, error) {
	close(c.begun)
	return c.slowCounter.Apply(m, command)
}

// TestStopLosesNoAnswer stops a server while a client is owed answers, reads slowly, and has sent more.
func TestStopLosesNoAnswer(t *testing.T) {
	t.Parallel()
	begun, release := make(chan struct{}), make(chan struct{})
	let := sync.OnceFunc(func() { close(release) })
	s, cfg := open(t, func() server.Service {
		return server.RESP(&begunCounter{slowCounter{release: release}, begun}, server.Write("incr", 1))
	}, "")
	t.Cleanup(let)
	c := dial(t, cfg)
	if err := c.conn.(*net.TCPConn).SetReadBuffer(4 << 10); err != nil {
		t.Fatal(err)
	}
	text := strings.Repeat("x", 60<<10)
	c.send("echo " + text + "\r\nincr\r\n")
	<-begun
	c.send("ping\r\n") // the server no longer reads this
	closed := stop(t, s)
	let()
	c.expect("", "$61440", text, ":1")
	_ = c.conn.Close()
	<-closed
}

// stop begins to close a server, and returns once the server is stopping. closed is closed when it has stopped.
func stop(t *testing.T, s *server.Server) (closed <-chan struct{}) {
	t.Helper()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		closeServer(t, s)
	}()
	<-s.Stopping()
	return ended
}

// TestStopRefusesWhatComes sends small and large writes to a stopping server. The client must learn which of its writes were
// applied.
func TestStopRefusesWhatComes(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		begun, release := make(chan struct{}), make(chan struct{})
		let := sync.OnceFunc(func() { close(release) })
		s, cfg := open(t, func() server.Service {
			return server.RESP(&begunCounter{slowCounter{release: release}, begun}, server.Write("incr", 1))
		}, "")
		t.Cleanup(let)
		c := frames(t, cfg.Self().Client)
		c.next = 1
		c.send(wire.Frame{ID: c.next, Kind: wire.Write, Payload: client.Command("incr")})
		<-begun
		closed := stop(t, s)
		for _, write := range [][]byte{client.Command("incr"), make([]byte, 100<<10), make([]byte, 100<<10)} {
			if reply := c.do(wire.Frame{Kind: wire.Write, Payload: write}); reply.Status != wire.Closed {
				t.Errorf("%d bytes: got %v: %s", len(write), reply.Status, reply.Payload)
			}
		}
		let()
		if reply := c.receive(); reply.Status != wire.OK {
			t.Errorf("what was begun before: %v: %s", reply.Status, reply.Payload)
		}
		_ = c.conn.Close()
		<-closed
	})
}

// TestStopRefusesWhatComesLate sends writes to a stopping server for as long as it owes an answer.
func TestStopRefusesWhatComesLate(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		begun, release := make(chan struct{}), make(chan struct{})
		let := sync.OnceFunc(func() { close(release) })
		s, cfg := open(t, func() server.Service {
			return server.RESP(&begunCounter{slowCounter{release: release}, begun}, server.Write("incr", 1))
		}, "")
		t.Cleanup(let)
		c := frames(t, cfg.Self().Client)
		c.next = 1
		c.send(wire.Frame{ID: c.next, Kind: wire.Write, Payload: client.Command("incr")})
		<-begun
		closed := stop(t, s)
		for range 500 { // round trips, which take longer than a server reads on when it owes nothing
			if reply := c.do(wire.Frame{Kind: wire.Write, Payload: client.Command("incr")}); reply.Status != wire.Closed {
				t.Fatalf("got %v: %s", reply.Status, reply.Payload)
			}
		}
		let()
		if reply := c.receive(); reply.Status != wire.OK {
			t.Errorf("what was begun before: %v: %s", reply.Status, reply.Payload)
		}
		<-closed
	})
}

// TestStopRefusesTheFirstRequest stops a server before the first request of two clients arrives: one has only connected, and the
// other has probed the node.
func TestStopRefusesTheFirstRequest(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s, cfg := open(t, counterService, "")
		fresh := dial(t, cfg) // the server accepts it before the other one
		c := frames(t, cfg.Self().Client)
		c.do(wire.Probe(0))
		closed := stop(t, s)
		fresh.send(string(wire.AppendPreamble(nil)))
		for _, c := range []*frameClient{c, {t: t, conn: fresh.conn, in: fresh.in}} {
			if reply := c.do(wire.Frame{Kind: wire.Write, Payload: client.Command("incr")}); reply.Status != wire.Closed {
				t.Errorf("got %v: %s", reply.Status, reply.Payload)
			}
			_ = c.conn.Close()
		}
		<-closed
	})
}

// TestStopRefusesWhatComesOverTLS sends requests over TLS to a stopping server.
func TestStopRefusesWhatComesOverTLS(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		files, known := writeCertificates(t)
		cfg, err := config.Load(writeConfig(t, t.TempDir(), ""), config.Overrides{})
		if err != nil {
			t.Fatal(err)
		}
		cfg.TLS = files
		cfg.TLS.Clients = "mutual"
		s := serve(t, cfg, counterService)
		who := known["client"].Clone()
		who.ServerName = "127.0.0.1"
		conn := tls.Client(watchedConn{dial(t, cfg).conn}, who)
		c := &frameClient{t: t, conn: conn, in: bufio.NewReader(conn)}
		if _, err := conn.Write(wire.AppendPreamble(nil)); err != nil {
			t.Fatal(err)
		}
		c.do(wire.Probe(0))
		closed := stop(t, s)
		for range 2 {
			if reply := c.do(wire.Frame{Kind: wire.Write, Payload: client.Command("incr")}); reply.Status != wire.Closed {
				t.Errorf("got %v: %s", reply.Status, reply.Payload)
			}
		}
		_ = conn.Close()
		<-closed
	})
}

// TestUnusedHTTPConnectionCostsNoAnswer stops a server to which a client of HTTP has connected and sent nothing. Another
// client is owed an answer.
func TestUnusedHTTPConnectionCostsNoAnswer(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		begun, release := make(chan struct{}), make(chan struct{})
		let := sync.OnceFunc(func() { close(release) })
		type state struct{ Total int }
		add := statemachine.Write("add", func(s *state, _ statemachine.Meta, n int) (int, error) {
			close(begun)
			<-release
			s.Total += n
			return s.Total, nil
		})
		s := openTyped(t, server.Typed(func() *state { return new(state) }, add), server.Options{})
		t.Cleanup(let)
		unused := dialAt(t, s.HTTPAddr().String())
		c := dialAt(t, s.ClientAddr().String())
		c.send("add 1\r\n")
		<-begun
		closed := stop(t, s)
		let()
		c.expect("", ":1")
		_ = c.conn.Close()
		_ = unused.conn.Close()
		<-closed
	})
}

// TestUnusedHTTPConnectionHoldsUpNoStop stops a server that has nothing to wait for.
func TestUnusedHTTPConnectionHoldsUpNoStop(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s := openTyped(t, seatsService(), server.Options{})
		unused, begun := dialAt(t, s.HTTPAddr().String()), time.Now()
		closed := stop(t, s)
		unused.expectEnd()
		if took := time.Since(begun); took > 250*time.Millisecond {
			t.Errorf("the connection was closed after %v", took)
		}
		<-closed
	})
}
