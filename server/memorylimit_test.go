package server_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// depot counts its writes, and responds with the requested number of bytes. A response begins with the count.
type depot struct{ Writes int }

type depotArgs struct{ Bytes int }

func (d *depot) read(a depotArgs) (string, error) {
	return fmt.Sprintf("%04d", d.Writes) + strings.Repeat("x", a.Bytes), nil
}

func (d *depot) write(_ statemachine.Meta, a depotArgs) (string, error) {
	d.Writes++
	return d.read(a)
}

var (
	depotGrow = statemachine.Write("grow", (*depot).write)
	depotFree = statemachine.Write("free", (*depot).write).Frees()
	depotRead = statemachine.Read("read", (*depot).read)
)

func depotService() server.Service {
	return server.Typed(func() *depot { return new(depot) }, depotGrow, depotFree, depotRead)
}

// openDepots opens three nodes, of which the first leads.
func openDepots(t *testing.T, change func(*config.Config)) (nodes []*server.Server) {
	for _, cfg := range threeConfigs(t) {
		cfg.Raft.Balance, cfg.Members[cfg.Node.ID-1].HTTP = false, nettest.Address(t)
		change(cfg)
		nodes = append(nodes, serve(t, cfg, depotService))
	}
	for _, s := range nodes {
		awaitReady(t, s)
	}
	if !nodes[0].IsLeader() {
		if err := nodes[0].Node().Group(1).TransferLeadership(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
	}
	await(t, "node 2 reports node 1 as the leader", func() bool { return nodes[1].Node().Group(1).Leader() == 1 })
	return nodes
}

func TestMemoryFullMemberRejectsWritesOnEveryPort(t *testing.T) {
	// Not parallel: the full node forces many garbage collections, which would also scan the heaps of the other tests.
	nettest.Virtual(t, func(t *testing.T) {
		nodes := openDepots(t, func(cfg *config.Config) {
			if cfg.Node.ID == 3 {
				cfg.Limits.Memory = 1 << 10 // less than the stacks of any process
			}
		})
		await(t, "the other nodes report MemoryFull", func() bool { return nodes[0].Node().MemoryFull() && nodes[1].Node().MemoryFull() })
		const rejected = "-MEMORYFULL memory full on node 3; not applied…"
		for _, s := range nodes {
			_, err := depotGrow.Call(t.Context(), s, depotArgs{})
			if !errors.Is(err, node.ErrMemoryFull) || node.OutcomeOf(err) != node.NotApplied {
				t.Errorf("in-process call: got %v, want ErrMemoryFull and NotApplied", err)
			}
			c := dialAt(t, s.ClientAddr().String())
			c.expectFlat("read 0\nread 0", "…", "…") // after which a pipeline may be sent as one transaction
			c.expectFlat("free 0\nread 0\ngrow 0\nread 0\nfree 0", "0…", "0…", rejected, "0…", "0…")
			c.expectFlat("multi\nfree 0\ngrow 0\nexec", "+OK", "+QUEUED", "+QUEUED", rejected)
			c.expectFlat("multi\nfree 0\nread 0\nexec", "+OK", "+QUEUED", "+QUEUED", "*2|…")

			request, _ := http.NewRequest(http.MethodPost, "http://"+s.HTTPAddr().String()+"/grow", strings.NewReader(`{"Bytes":0}`))
			if status, body := do(t, request); status != http.StatusServiceUnavailable || !strings.Contains(body, "MEMORYFULL") {
				t.Errorf("over HTTP: %d %s", status, body)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		// End the call during the client's backoff. A deadline could fall into a retry, whose outcome would be unknown.
		dialer := rejectionDialer{nettest.Dialer(t), func() { time.AfterFunc(time.Microsecond, cancel) }}
		goClient, err := client.Open(client.Options{Addresses: []string{nodes[0].ClientAddr().String()}, Dialer: dialer})
		if err != nil {
			t.Fatal(err)
		}
		defer goClient.Close()
		_, err = depotGrow.Call(ctx, goClient, depotArgs{})
		if !errors.Is(err, client.ErrUnavailable) || !strings.Contains(err.Error(), "MEMORYFULL") {
			t.Errorf("with the Go client: %v", err)
		}
		if count, err := depotRead.Call(t.Context(), nodes[0], depotArgs{}); count != "0009" {
			t.Errorf("%s writes were applied, want the 9 that free memory: %v", count, err)
		}
		web := newWebUser(t, nodes[1], nil)
		web.postKeyed("/grow", "k", "{}").expect(503, "MEMORYFULL")
		web.postKeyed("/free", "k", "{}").expect(200, "0010")

		closeServer(t, nodes[2])
		await(t, "a member that is down does not count", func() bool {
			_, err := depotGrow.Call(t.Context(), nodes[1], depotArgs{})
			return err == nil
		})
	})
}

// minBudget sets the minimum budget, which holds 16 MiB of pipelined write responses and 8 MiB of read responses.
func minBudget(cfg *config.Config) { cfg.Limits.InflightBytes = 1 << 20 }

const largeResponse = 2 << 20

func TestResponsesToWritesAreBounded(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		nodes := openDepots(t, minBudget)
		for _, s := range nodes[:2] { // the leader and a follower. Both rounds need the entire budget, so none may leak
			var waits []func(context.Context) (string, error)
			for range 12 {
				waits = append(waits, depotGrow.Start(t.Context(), s, depotArgs{largeResponse}))
			}
			time.Sleep(time.Second) // virtual
			delivered := 0
			for _, wait := range waits {
				switch _, err := wait(t.Context()); {
				case err == nil:
					delivered++
				case node.OutcomeOf(err) != node.Unknown || !strings.Contains(err.Error(), "was dropped"):
					t.Error(err)
				}
			}
			if delivered != 8 {
				t.Errorf("%d responses were kept, want 8", delivered)
			}
		}
		if count, err := depotRead.Call(t.Context(), nodes[0], depotArgs{}); count != "0024" {
			t.Errorf("%s writes were applied, want all 24: %v", count, err)
		}
	})
}

func TestAbandonedCallsReturnTheirBudget(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s := openDepots(t, minBudget)[0]
		wait := depotGrow.Start(t.Context(), s, depotArgs{16 << 20})
		ctx, cancel := context.WithTimeout(t.Context(), time.Nanosecond) // less than a round trip
		defer cancel()
		if _, err := wait(ctx); node.OutcomeOf(err) != node.Unknown {
			t.Fatalf("the call was not abandoned in the log: %v", err)
		}
		wait = depotGrow.Start(t.Context(), s, depotArgs{64 << 10})
		time.Sleep(time.Second) // virtual
		if _, err := wait(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestForgottenCallsReturnTheirBudget(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s := openDepots(t, minBudget)[0]
		depotGrow.Start(t.Context(), s, depotArgs{16 << 20})
		await(t, "the budget is returned", func() bool {
			runtime.GC()
			wait := depotGrow.Start(t.Context(), s, depotArgs{64 << 10})
			time.Sleep(100 * time.Millisecond) // virtual
			_, err := wait(t.Context())
			return err == nil
		})
	})
}

// A slow client pipelines large reads, and some responses are dropped to stay within the budget. Those reads run again and see a later
// write. The small read that follows them must not return the older state.
func TestDroppedReadsAreRepeatedInOrder(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		cfg := anyPort(t)
		minBudget(cfg)
		s := openWith(t, cfg, depotService(), server.Options{})
		c := dial(t, cfg)
		c.send(strings.Repeat(fmt.Sprintf("read %d\n", largeResponse), 12) + "read 0\n")
		time.Sleep(time.Second) // virtual
		if _, err := depotGrow.Call(t.Context(), s, depotArgs{}); err != nil {
			t.Fatal(err)
		}
		c.expectFlat("", "0000x…")
		for range 10 {
			c.expectFlat("", "000…")
		}
		c.expectFlat("", "0001x…", "0001")
	})
}

// A client that does not receive its response exhausts the read budget. Other large reads must wait, but small reads and writes proceed.
func TestSlowClientsOfEveryPortShareOneBudget(t *testing.T) {
	const bytes = 16 << 20
	for name, sendRead := range map[string]func(*testing.T, *server.Server) *rawClient{
		"RESP": func(t *testing.T, s *server.Server) *rawClient {
			c := dialAt(t, s.ClientAddr().String())
			c.send(fmt.Sprintf("read %d\n", bytes))
			return c
		},
		"HTTP": func(t *testing.T, s *server.Server) *rawClient {
			c := dialAt(t, s.HTTPAddr().String())
			c.send(fmt.Sprintf("GET /read?Bytes=%d HTTP/1.1\r\nHost: a\r\n\r\n", bytes))
			return c
		},
		"binary": func(t *testing.T, s *server.Server) *rawClient {
			request, _ := depotRead.With(depotArgs{bytes})
			c := dialAt(t, s.ClientAddr().String())
			c.send(string(wire.AppendFrame(wire.AppendPreamble(nil), wire.Frame{ID: 1, Kind: wire.Read, Payload: request.Command})))
			return c
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nettest.Virtual(t, func(t *testing.T) {
				cfg := anyPort(t)
				minBudget(cfg)
				s := openWith(t, cfg, depotService(), server.Options{})
				slow := sendRead(t, s)
				time.Sleep(time.Second) // virtual
				ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
				defer cancel()
				if _, err := depotRead.Call(ctx, s, depotArgs{64 << 10}); !errors.Is(err, node.ErrOverloaded) {
					t.Errorf("a large read: %v, want %v", err, node.ErrOverloaded)
				}
				if _, err := depotRead.Call(t.Context(), s, depotArgs{}); err != nil {
					t.Errorf("a small read: %v", err)
				}
				if _, err := depotGrow.Call(t.Context(), s, depotArgs{64 << 10}); err != nil {
					t.Errorf("a large write: %v", err)
				}
				time.AfterFunc(50*time.Millisecond, func() { _ = slow.conn.Close() })
				if _, err := depotRead.Call(t.Context(), s, depotArgs{64 << 10}); err != nil {
					t.Errorf("a large read after the client disconnects: %v", err)
				}
			})
		})
	}
}

// rejectionDialer calls onRejection whenever one of its connections receives MEMORYFULL.
type rejectionDialer struct {
	client.Dialer
	onRejection func()
}

func (d rejectionDialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := d.Dialer.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return &rejectionConn{conn, d.onRejection}, nil
}

type rejectionConn struct {
	net.Conn
	onRejection func()
}

func (c *rejectionConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if strings.Contains(string(b[:n]), "MEMORYFULL") {
		c.onRejection()
	}
	return n, err
}
