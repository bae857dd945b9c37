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
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// signalingCounter closes started when it starts to apply a command, and finishes when the test releases it.
type signalingCounter struct {
	slowCounter
	started chan struct{}
}

func (c *signalingCounter) Apply(m statemachine.Meta, command server.Command) (any, error) {
	close(c.started)
	return c.slowCounter.Apply(m, command)
}

// The server stops while a client has pending responses, reads slowly, and has sent further requests.
func TestStopLosesNoAnswer(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	started, release := make(chan struct{}), make(chan struct{})
	unblock := sync.OnceFunc(func() { close(release) })
	s, cfg := open(t, func() server.Service {
		return server.RESP(&signalingCounter{slowCounter{release: release}, started}, server.Write("incr", 1))
	}, "")
	t.Cleanup(unblock)
	c := dial(t, cfg)
	if err := c.conn.(*net.TCPConn).SetReadBuffer(4 << 10); err != nil {
		t.Fatal(err)
	}
	text := strings.Repeat("x", 60<<10)
	c.send("echo " + text + "\r\nincr\r\n")
	<-started
	c.send("ping\r\n") // the server no longer reads this
	closed := stop(t, s)
	unblock()
	c.expect("", "$61440", text, ":1")
	_ = c.conn.Close()
	<-closed
}

// stop closes a server in the background, and returns once shutdown has started. The channel is closed when it completes.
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

// A stopping server rejects both small and large writes explicitly, so the client can determine which writes were applied.
func TestShutdownRejectsNewRequests(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		started, release := make(chan struct{}), make(chan struct{})
		unblock := sync.OnceFunc(func() { close(release) })
		s, cfg := open(t, func() server.Service {
			return server.RESP(&signalingCounter{slowCounter{release: release}, started}, server.Write("incr", 1))
		}, "")
		t.Cleanup(unblock)
		c := frames(t, cfg.Self().Client)
		c.next = 1
		c.send(wire.Frame{ID: c.next, Kind: wire.Write, Payload: client.Command("incr")})
		<-started
		closed := stop(t, s)
		for _, write := range [][]byte{client.Command("incr"), make([]byte, 100<<10), make([]byte, 100<<10)} {
			if reply := c.do(wire.Frame{Kind: wire.Write, Payload: write}); reply.Status != wire.Closed {
				t.Errorf("write of %d bytes: got %v: %s, want Closed", len(write), reply.Status, reply.Payload)
			}
		}
		unblock()
		if reply := c.receive(); reply.Status != wire.OK {
			t.Errorf("in-flight write: got %v: %s, want OK", reply.Status, reply.Payload)
		}
		_ = c.conn.Close()
		<-closed
	})
}

// A stopping server keeps rejecting new writes for as long as a response is pending.
func TestShutdownRejectsLateRequests(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		started, release := make(chan struct{}), make(chan struct{})
		unblock := sync.OnceFunc(func() { close(release) })
		s, cfg := open(t, func() server.Service {
			return server.RESP(&signalingCounter{slowCounter{release: release}, started}, server.Write("incr", 1))
		}, "")
		t.Cleanup(unblock)
		c := frames(t, cfg.Self().Client)
		c.next = 1
		c.send(wire.Frame{ID: c.next, Kind: wire.Write, Payload: client.Command("incr")})
		<-started
		closed := stop(t, s)
		for range 500 { // longer than a stopping server reads from a connection without pending responses
			if reply := c.do(wire.Frame{Kind: wire.Write, Payload: client.Command("incr")}); reply.Status != wire.Closed {
				t.Fatalf("got %v: %s, want Closed", reply.Status, reply.Payload)
			}
		}
		unblock()
		if reply := c.receive(); reply.Status != wire.OK {
			t.Errorf("in-flight write: got %v: %s, want OK", reply.Status, reply.Payload)
		}
		<-closed
	})
}

// TestShutdownRejectsFirstRequest stops a server before the first request of two clients arrives: one has only connected, and the
// other has probed the node.
func TestShutdownRejectsFirstRequest(t *testing.T) {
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
				t.Errorf("got %v: %s, want Closed", reply.Status, reply.Payload)
			}
			_ = c.conn.Close()
		}
		<-closed
	})
}

// TestShutdownRejectsNewRequestsOverTLS sends requests over TLS to a stopping server.
func TestShutdownRejectsNewRequestsOverTLS(t *testing.T) {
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
		tlsConfig := known["client"].Clone()
		tlsConfig.ServerName = "127.0.0.1"
		conn := tls.Client(watchedConn{dial(t, cfg).conn}, tlsConfig)
		c := &frameClient{t: t, conn: conn, in: bufio.NewReader(conn)}
		if _, err := conn.Write(wire.AppendPreamble(nil)); err != nil {
			t.Fatal(err)
		}
		c.do(wire.Probe(0))
		closed := stop(t, s)
		for range 2 {
			if reply := c.do(wire.Frame{Kind: wire.Write, Payload: client.Command("incr")}); reply.Status != wire.Closed {
				t.Errorf("got %v: %s, want Closed", reply.Status, reply.Payload)
			}
		}
		_ = conn.Close()
		<-closed
	})
}

// The server stops while an HTTP client is connected but has sent nothing. Another client still gets its pending response.
func TestUnusedHTTPConnectionDoesNotDropResponses(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		started, release := make(chan struct{}), make(chan struct{})
		unblock := sync.OnceFunc(func() { close(release) })
		type state struct{ Total int }
		add := statemachine.Write("add", func(s *state, _ statemachine.Meta, n int) (int, error) {
			close(started)
			<-release
			s.Total += n
			return s.Total, nil
		})
		s := openTyped(t, server.Typed(func() *state { return new(state) }, add), server.Options{})
		t.Cleanup(unblock)
		unused := dialAt(t, s.HTTPAddr().String())
		c := dialAt(t, s.ClientAddr().String())
		c.send("add 1\r\n")
		<-started
		closed := stop(t, s)
		unblock()
		c.expect("", ":1")
		_ = c.conn.Close()
		_ = unused.conn.Close()
		<-closed
	})
}

// TestUnusedHTTPConnectionDoesNotDelayShutdown stops a server that has nothing to wait for.
func TestUnusedHTTPConnectionDoesNotDelayShutdown(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s := openTyped(t, seatsService(), server.Options{})
		unused, start := dialAt(t, s.HTTPAddr().String()), time.Now()
		closed := stop(t, s)
		unused.expectEnd()
		if took := time.Since(start); took > 250*time.Millisecond {
			t.Errorf("connection closed after %v, want at most 250ms", took)
		}
		<-closed
	})
}
