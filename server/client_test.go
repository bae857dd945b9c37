package server_test

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/nettest"
)

func openClient(t *testing.T, addresses ...string) *client.Client {
	t.Helper()
	return openClientWith(t, client.Options{Addresses: addresses, Timeout: waitMax})
}

// openClientWith opens a client on the network of the test, until the test ends.
func openClientWith(t *testing.T, o client.Options) *client.Client {
	t.Helper()
	if o.Dialer == nil {
		o.Dialer = nettest.Dialer(t)
	}
	c, err := client.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func TestBinaryProtocol(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		_, cfg := open(t, counterService, "")
		ctx := t.Context()
		c := openClient(t, cfg.Self().Client)
		written, err := c.Write(ctx, client.Command("incr"))
		if err != nil || string(written.Answer) != ":1\r\n" || written.Index == 0 {
			t.Fatalf("write: %+v, %v", written, err)
		}
		read, err := c.Read(ctx, client.Command("get"))
		if err != nil || string(read.Answer) != ":1\r\n" || read.Index < written.Index {
			t.Fatalf("read: %+v, %v", read, err)
		}
		if _, err = c.Write(ctx, client.Command("size", strings.Repeat("x", 500_000))); err != nil {
			t.Fatal(err)
		}
		for _, payload := range [][]byte{nil, []byte("garbage"), client.Command("nope"),
			client.Command("get"), client.Command("incr", "more"), wire.AppendCommand(nil, "INCR", nil)} {
			if _, err = c.Write(ctx, payload); !errors.Is(err, client.ErrRefused) {
				t.Errorf("%q: %v, want ErrRefused", payload, err)
			}
		}
		if _, err = c.Read(ctx, client.Command("incr")); !errors.Is(err, client.ErrRefused) {
			t.Errorf("incr as a read: %v, want ErrRefused", err)
		}
		// None of that stopped the service. A name counts in any case, as in RESP.
		if read, err = c.Read(ctx, client.Command("GET")); string(read.Answer) != ":1\r\n" {
			t.Fatalf("read: %+v, %v", read, err)
		}
	})
}

func TestClientGoesOnToANodeThatRuns(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		_, cfg := open(t, counterService, "")
		c := openClient(t, nettest.Address(t), cfg.Self().Client)
		if r, err := c.Write(t.Context(), client.Command("incr")); err != nil {
			t.Fatalf("%+v, %v", r, err)
		}
	})
}

// increments has goroutines increment at once, and expects no answer twice.
func increments(t *testing.T, goroutines, each int,
	write func(ctx context.Context, command []byte) (client.Result, error)) {
	t.Helper()
	var seen sync.Map
	var all sync.WaitGroup
	for range goroutines {
		all.Go(func() {
			for range each {
				r, err := write(t.Context(), client.Command("incr"))
				if _, twice := seen.LoadOrStore(string(r.Answer), true); err != nil || twice {
					t.Errorf("%q, twice %v, %v", r.Answer, twice, err)
					return
				}
			}
		})
	}
	all.Wait()
}

func TestManyGoroutinesShareOneClient(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		_, cfg := open(t, counterService, "")
		c := openClient(t, cfg.Self().Client)
		increments(t, 20, 50, c.Write)
		dial(t, cfg).expect("get\r\n", ":1000")
	})
}

// silentServer takes connections and requests and never answers. It reports a connection at its first request that is not a probe.
func silentServer(t *testing.T) (address string, gotRequest <-chan net.Conn) {
	t.Helper()
	l := nettest.Listen(t)
	got := make(chan net.Conn, 10)
	var served sync.WaitGroup
	served.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			for err := wire.ReadPreamble(conn); err == nil; {
				var f wire.Frame
				if f, err = wire.ReadFrame(conn, 1<<20); err == nil && f.Group != wire.ProbeGroup {
					got <- conn
					break
				}
			}
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		served.Wait()
		for len(got) > 0 {
			_ = (<-got).Close()
		}
	})
	return l.Addr().String(), got
}

func TestLostConnectionLeavesAWriteUnknown(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		address, got := silentServer(t)
		c := openClient(t, address)
		done := make(chan error, 1)
		go func() {
			_, err := c.Write(t.Context(), client.Command("incr"))
			done <- err
		}()
		_ = (<-got).Close()
		if err := <-done; !errors.Is(err, client.ErrUnknown) {
			t.Fatalf("got %v, want ErrUnknown", err)
		}
	})
}

func TestTimeoutLeavesAWriteUnknown(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		address, got := silentServer(t)
		c := openClient(t, address)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() {
			_, err := c.Write(ctx, client.Command("incr"))
			done <- err
		}()
		conn := <-got
		cancel()
		if err := <-done; !errors.Is(err, client.ErrUnknown) || !errors.Is(err, context.Canceled) {
			t.Fatalf("got %v, want ErrUnknown and Canceled", err)
		}
		_ = conn.Close()
	})
}

func TestNoServerLeavesAWriteNotApplied(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := openClient(t, nettest.Address(t))
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		_, err := c.Write(ctx, client.Command("incr"))
		if !errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrUnknown) {
			t.Fatalf("got %v, want ErrUnavailable", err)
		}
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		if _, err = c.Write(t.Context(), nil); !errors.Is(err, client.ErrClosed) {
			t.Fatalf("after Close: %v", err)
		}
	})
}

func TestClientOptions(t *testing.T) {
	t.Parallel()
	for _, o := range []client.Options{{}, {Addresses: []string{"nohost"}},
		{Addresses: []string{"a:1"}, Inflight: -1}} {
		if _, err := client.Open(o); err == nil {
			t.Errorf("%+v was taken", o)
		}
	}
	c := openClient(t, "127.0.0.1:1")
	if _, err := c.Write(t.Context(), make([]byte, 32<<20+1)); !errors.Is(err, client.ErrTooLarge) {
		t.Errorf("more than any node accepts: %v, want ErrTooLarge", err)
	}
}

func TestBrokenFramesEndTheirConnectionOnly(t *testing.T) {
	t.Parallel()
	_, cfg := open(t, counterService, "")
	request := wire.Frame{ID: 1, Kind: wire.Write, Payload: client.Command("incr")}
	sound := wire.AppendFrame(nil, request)
	damaged := append([]byte(nil), sound...)
	damaged[len(damaged)-1] ^= 1
	reply := wire.AppendFrame(nil, wire.Frame{ID: 1, Kind: wire.Reply})
	preamble := string(wire.AppendPreamble(nil))
	for name, send := range map[string]string{
		"other version": preamble[:4] + "\x63",
		"4 GiB frame":   preamble + "\xff\xff\xff\xff\x00\x00\x00\x00",
		"damaged frame": preamble + string(damaged),
		"reply":         preamble + string(reply),
	} {
		c := dial(t, cfg)
		c.send(send)
		if rest, err := io.ReadAll(c.in); len(rest) > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%s: want the end of the connection, got %q, %v", name, rest, err)
		}
	}
	dial(t, cfg).expect("get\r\n", ":0")
}

// TestCommandBeyondTheLimitOfTheClusterOnly sends what the client takes and the cluster does not: it is told
// so, and the other requests of the connection go on.
func TestCommandBeyondTheLimitOfTheClusterOnly(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		_, cfg := open(t, counterService, "[limits]\ncommand = \"64KiB\"\n")
		c := openClient(t, cfg.Self().Client)
		var others sync.WaitGroup
		defer others.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		for range 4 {
			others.Go(func() {
				for ctx.Err() == nil {
					if _, err := c.Write(t.Context(), client.Command("incr")); err != nil {
						t.Errorf("another request: %v", err)
						return
					}
				}
			})
		}
		for range 5 {
			_, err := c.Write(t.Context(), client.Command("size", strings.Repeat("x", 500_000)))
			if !errors.Is(err, client.ErrTooLarge) {
				t.Errorf("got %v, want ErrTooLarge", err)
			}
		}
	})
}

// TestFullNodeLeavesNothingOpen writes to a node at its connection limit. The client must go on to a node that has room.
// The sockets are real: the kernel resets a connection that is closed with unread input.
func TestFullNodeLeavesNothingOpen(t *testing.T) {
	t.Parallel()
	_, full := open(t, counterService, "[limits]\nconnections = 1\n")
	_, other := open(t, counterService, "")
	dial(t, full).expect("ping\r\n", "+PONG")
	for range 10 { // the node may close the connection before or after the write
		c := openClient(t, full.Self().Client, other.Self().Client)
		if _, err := c.Write(t.Context(), client.Command("incr")); err != nil {
			t.Fatal(err)
		}
	}
}

// TestFullNodeSaysSo has a client that knows no other node.
func TestFullNodeSaysSo(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		_, full := open(t, counterService, "[limits]\nconnections = 1\n")
		dial(t, full).expect("ping\r\n", "+PONG")
		for _, password := range []string{"", "any"} { // with a password the client logs in first
			// The time ends in the pause after the first attempt. If it ended during a later attempt, the outcome would be unknown.
			c := openClientWith(t, client.Options{Addresses: []string{full.Self().Client}, Password: password, Timeout: 2 * time.Millisecond})
			_, err := c.Write(t.Context(), client.Command("incr"))
			if !errors.Is(err, client.ErrUnavailable) || !strings.Contains(err.Error(), "max number of clients reached") {
				t.Errorf("password %q: %v", password, err)
			}
		}
	})
}
