package server_test

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// piles is a queue service with blocking commands:
//
//	put pile item...        adds items
//	take timeout pile...    removes the first item of the first pile that has one
//	peek timeout pile...    is take as a read
//	try timeout pile...     is take, and not declared with Waits
//	later duration pile     adds an item after a time
type piles struct {
	Items map[string][]string
	Due   time.Time
	DueAt string

	takes *atomic.Int64 // counts the attempts
}

func (p *piles) Apply(meta statemachine.Meta, c server.Command) (any, error) {
	switch args := slices.Collect(c.Args()); c.Name() {
	case "put":
		p.Items[args[0]] = append(p.Items[args[0]], args[1:]...)
	case "later":
		after, _ := time.ParseDuration(args[0])
		p.Due, p.DueAt = meta.Time.Add(after), args[1]
	default:
		p.takes.Add(1)
		return p.first(args, true)
	}
	return server.Simple("OK"), nil
}

func (p *piles) Query(c server.Command) (any, error) { return p.first(slices.Collect(c.Args()), false) }

func (p *piles) first(args []string, removes bool) (any, error) {
	timeout, err := time.ParseDuration(args[0])
	if err != nil {
		return nil, err
	}
	for _, name := range args[1:] {
		if items := p.Items[name]; len(items) > 0 {
			if removes {
				p.Items[name] = items[1:]
			}
			return server.Simple(items[0]), nil
		}
	}
	return nil, fmt.Errorf("wrapped: %w", server.WouldBlock(timeout, server.NullArray, args[1:]...))
}

func (p *piles) NextWake() time.Time { return p.Due }

func (p *piles) Wake(statemachine.Meta) {
	p.Items[p.DueAt], p.Due = append(p.Items[p.DueAt], "due"), time.Time{}
}

func (p *piles) Snapshot(w io.Writer) error { return json.NewEncoder(w).Encode(p) }
func (p *piles) Restore(r io.Reader) error  { clear(p.Items); return json.NewDecoder(r).Decode(p) }

type versionedPiles struct{ *piles }

func (p versionedPiles) Version(name string) uint64 { return uint64(len(p.Items[name])) }

// pilesService returns the service, and the count of attempts that all its machines have applied.
func pilesService(hasVersions bool) (func() server.Service, *atomic.Int64) {
	takes := new(atomic.Int64)
	return func() server.Service {
		p := &piles{Items: map[string][]string{}, takes: takes}
		var machine statemachine.StateMachine[server.Command, any] = p
		if hasVersions {
			machine = versionedPiles{p}
		}
		return server.RESP(machine, server.Write("put", -3), server.Write("later", 3), server.Write("try", -3),
			server.Write("take", -3).Waits(), server.Read("peek", -3).Waits())
	}, takes
}

// withAndWithoutVersions runs a test on a node of its own for each kind of state.
func withAndWithoutVersions(t *testing.T, test func(t *testing.T, cfg *config.Config, takes *atomic.Int64)) {
	t.Parallel()
	for _, hasVersions := range []bool{true, false} {
		t.Run(fmt.Sprint("versions=", hasVersions), func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				service, takes := pilesService(hasVersions)
				s, cfg := open(t, service, "")
				awaitReady(t, s)
				test(t, cfg, takes)
			})
		})
	}
}

// waitWith sends a command on a new connection, and returns when the command waits. It needs a virtual clock.
func waitWith(t *testing.T, cfg *config.Config, command string) *rawClient {
	t.Helper()
	c := dial(t, cfg)
	c.send(command + "\r\n")
	settle()
	return c
}

func expectPrefix(t *testing.T, c *rawClient, want string) {
	t.Helper()
	if got := c.line(); !strings.HasPrefix(got, want) {
		t.Fatalf("got %q, want %s…", got, want)
	}
}

func TestWaitersAreServedInOrder(t *testing.T) {
	withAndWithoutVersions(t, func(t *testing.T, cfg *config.Config, _ *atomic.Int64) {
		var all []*rawClient
		for _, piles := range []string{"a", "b a", "b", "a", "c b", "a b"} {
			all = append(all, waitWith(t, cfg, "take 0 "+piles))
		}
		c := dial(t, cfg)
		c.expect("multi\r\nput a a1 a2\r\nput b b1 b2\r\nexec\r\n", "+OK", "+QUEUED", "+QUEUED", "*2", "+OK", "+OK")
		for i, want := range []string{"+a1", "+b1", "+b2", "+a2"} {
			all[i].expect("", want)
		}
		c.expect("put b b3 b4\r\n", "+OK")
		all[4].expect("", "+b3")
		all[5].expect("", "+b4")
	})
}

func TestIdleWaitersDoNotRetry(t *testing.T) {
	withAndWithoutVersions(t, func(t *testing.T, cfg *config.Config, takes *atomic.Int64) {
		var all []*rawClient
		for range 40 {
			all = append(all, waitWith(t, cfg, "take 0 a"))
		}
		expectTakes := func(when string, least, most int64) {
			t.Helper()
			time.Sleep(time.Second) // virtual time
			if got := takes.Swap(0); got < least || got > most {
				t.Fatalf("%s: %d attempts, want %d to %d", when, got, least, most)
			}
		}
		expectTakes("at first", 40, 40)
		c := dial(t, cfg)
		c.expect("put a 0\r\n", "+OK")
		all[0].expect("", "+0")
		expectTakes("for one item", 1, 2)
		c.expect("put a 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20\r\n", "+OK")
		for i := 1; i <= 20; i++ {
			all[i].expect("", fmt.Sprint("+", i))
		}
		expectTakes("for 20 items", 20, 21)
		waitWith(t, cfg, "take 0 b")
		waitWith(t, cfg, "take 0 c")
		expectTakes("for two other waiters", 2, 2)
	})
}

// With versions, needless retries are skipped even if the waiters' commands differ, and changes to other keys cause none.
func TestVersionsAvoidNeedlessRetries(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		service, takes := pilesService(true)
		s, cfg := open(t, service, "")
		awaitReady(t, s)
		var all []*rawClient
		for i := range 20 {
			all = append(all, waitWith(t, cfg, fmt.Sprintf("take %dh a", i+1)))
		}
		takes.Store(0)
		c := dial(t, cfg)
		c.expect("put b x\r\n", "+OK")
		time.Sleep(time.Second)
		if got := takes.Load(); got != 0 {
			t.Fatalf("got %d attempts after a write to another key, want 0", got)
		}
		c.expect("put a x\r\n", "+OK")
		all[0].expect("", "+x")
		time.Sleep(time.Second)
		if got := takes.Load(); got > 2 {
			t.Fatalf("got %d attempts for one item, want at most 2", got)
		}
	})
}

func TestBlockedCommandTimesOut(t *testing.T) {
	withAndWithoutVersions(t, func(t *testing.T, cfg *config.Config, _ *atomic.Int64) {
		c, start := waitWith(t, cfg, "ping"), time.Now()
		c.expect("take 5s a\r\n", "+PONG")
		time.Sleep(3 * time.Second) // without versions, this change causes an attempt, which must not prolong the wait
		dial(t, cfg).expect("multi\r\nput a x\r\ntake 0 a\r\nexec\r\n", "+OK", "+QUEUED", "+QUEUED", "*2", "+OK", "+x")
		c.expect("", "*-1")
		if took := time.Since(start); took < 5*time.Second || took > 5100*time.Millisecond {
			t.Errorf("timed out after %v, want 5s", took)
		}
		_, invalid := time.ParseDuration("soon")
		c.expect("take -1s a\r\ntake soon a\r\n", "*-1", "-ERR "+invalid.Error())
		c.send("hello 3\r\ntake 1ms a\r\n")
		for c.line() != "_" {
		}
	})
}

func TestWakeUnblocksReads(t *testing.T) {
	withAndWithoutVersions(t, func(t *testing.T, cfg *config.Config, _ *atomic.Int64) {
		one, two := waitWith(t, cfg, "peek 0 a"), waitWith(t, cfg, "peek 0 a")
		dial(t, cfg).expect("later 3s a\r\n", "+OK")
		one.expect("", "+due")
		two.expect("", "+due")
	})
}

func TestWaiterDisconnects(t *testing.T) {
	withAndWithoutVersions(t, func(t *testing.T, cfg *config.Config, _ *atomic.Int64) {
		closed, halfClosed := waitWith(t, cfg, "take 0 a"), waitWith(t, cfg, "take 0 a\r\nput b x")
		connected := waitWith(t, cfg, "take 0 a")
		_ = closed.conn.Close()
		halfClosed.closeWrite()
		halfClosed.expectEnd() // with no reply before it: BullMQ ends a wait this way, and would report an error
		c := dial(t, cfg)
		c.expect("put a x y\r\n", "+OK")
		connected.expect("", "+x")
		c.expect("try 0 a\r\ntry 0 b\r\n", "+y", "*-1")
	})
}

func TestWaitInPipelinesAndTransactions(t *testing.T) {
	withAndWithoutVersions(t, func(t *testing.T, cfg *config.Config, _ *atomic.Int64) {
		c, other := dial(t, cfg), dial(t, cfg)
		c.expect("put b x\r\nping\r\ntake 0 a\r\nput c y\r\n", "+OK", "+PONG")
		settle()
		const more = 10_000 // more than the server reads ahead
		go func() { _, _ = io.WriteString(c.conn, strings.Repeat("ping\r\n", more)+"take 0 c\r\n") }()
		settle()
		other.expect("try 0 c\r\nput a z\r\n", "*-1", "+OK")
		c.expect("", slices.Concat([]string{"+z", "+OK"}, slices.Repeat([]string{"+PONG"}, more), []string{"+y"})...)
		c.expect("multi\r\ntake 0 a\r\npeek 0 a\r\ntake 0 b\r\nexec\r\n", "+OK", "+QUEUED", "+QUEUED", "+QUEUED", "*3", "*-1", "*-1", "+x")
	})
}

func TestNonRESPClientsDoNotBlock(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		service, _ := pilesService(true)
		s, cfg := open(t, service, "")
		awaitReady(t, s)
		expect := func(who string) func([]byte, error) {
			return func(response []byte, err error) {
				if string(response) != "*-1\r\n" || err != nil {
					t.Errorf("%s: %q, %v", who, response, err)
				}
			}
		}
		take := statemachine.Request{Command: client.Command("take", "0", "a")}
		peek := statemachine.Request{Command: client.Command("peek", "0", "a"), IsRead: true}
		c := openClient(t, cfg.Self().Client)
		for _, request := range []statemachine.Request{take, peek} {
			expect("a client")(c.Call(t.Context(), request))
			expect("Call")(s.Call(t.Context(), request))
			expect("Start")(s.Start(t.Context(), request).Wait(t.Context()))
		}
		for _, streamer := range []statemachine.Streamer{s, c} {
			for notice, err := range streamer.Stream(t.Context(), peek, false) {
				expect(fmt.Sprintf("Stream of %T", streamer))(notice.Answer, err)
				break
			}
		}
		m, err := service().NewMachine()
		if err != nil {
			t.Fatal(err)
		}
		expect("a machine for tests")(m.Apply(statemachine.Meta{Index: 1}, take.Command))
	})
}

func TestBlockedCommandFailsOnClose(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		service, _ := pilesService(true)
		s, cfg := open(t, service, "[limits]\nsubscribers = 2\n")
		awaitReady(t, s)
		first, second := waitWith(t, cfg, "take 0 a b"), waitWith(t, cfg, "take 0 b")
		expectPrefix(t, waitWith(t, cfg, "take 0 a c"), "-FOLLOWLIMIT")
		dial(t, cfg).expect("put a x\r\n", "+OK")
		first.expect("", "+x")
		closeServer(t, s)
		expectPrefix(t, second, "-CLOSED")
	})
}

func TestBlockedCommandFailsWhenUserIsRemoved(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		service, _ := pilesService(true)
		cfg, path := openWithAuth(t, service)
		c := dial(t, cfg)
		c.expect("auth web \"pass of web\"\r\nput b x\r\ntake 0 a\r\n", "+OK", "+OK")
		settle()
		writeUsers(t, path, "ops")
		expectPrefix(t, c, "-NOAUTH")
	})
}

func TestWaitersSurviveLeaderFailure(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		service, _ := pilesService(true)
		configs := threeConfigs(t)
		servers := serveAll(t, configs, service)
		leader := slices.IndexFunc(servers, (*server.Server).IsLeader)
		one, two := (leader+1)%3, (leader+2)%3
		first, second := waitWith(t, configs[one], "take 0 a"), waitWith(t, configs[one], "take 0 a")
		third := waitWith(t, configs[one], "take 0 a")
		c := dial(t, configs[two])
		c.expect("put a x\r\n", "+OK")
		first.expect("", "+x")
		settle()
		kill(t, servers[leader])
		killed := time.Now()
		await(t, "a new leader", func() bool { return servers[one].IsLeader() || servers[two].IsLeader() })
		if took := time.Since(killed); took > 4500*time.Millisecond {
			t.Skipf("several split votes took %v, and waiters need not outlast that", took)
		}
		time.Sleep(10 * time.Second)
		c.expect("put a y\r\n", "+OK")
		second.expect("", "+y")
		settle()
		kill(t, servers[two])
		expectPrefix(t, third, "-CLUSTERDOWN")
	})
}

// The version of a pile often returns to an earlier value, so a lost wake-up would leave a client blocked.
func TestEachItemIsTakenOnce(t *testing.T) {
	t.Parallel()
	for _, hasVersions := range []bool{true, false} {
		nettest.Virtual(t, func(t *testing.T) {
			service, _ := pilesService(hasVersions)
			configs := threeConfigs(t)
			serveAll(t, configs, service)
			const pairs, each = 6, 8
			var clients sync.WaitGroup
			var taken sync.Map
			for i := range pairs {
				putter, taker := dial(t, configs[i%3]), dial(t, configs[i/2])
				clients.Go(func() {
					for n := range each {
						time.Sleep(time.Duration(i*n%7) * 3 * time.Millisecond)
						putter.expect(fmt.Sprintf("put %c %d.%d\r\n", 'a'+n%2, i, n), "+OK")
					}
				})
				clients.Go(func() {
					for range each {
						taker.send([]string{"take 0 a b\r\n", "take 0 b a\r\n"}[i%2])
						item := taker.line()
						if _, isDuplicate := taken.Swap(item, true); isDuplicate || item[0] != '+' {
							t.Errorf("take = %q, want an item that was not taken before", item)
						}
					}
				})
			}
			clients.Wait()
			dial(t, configs[0]).expect("try 0 a b\r\n", "*-1")
		})
	}
}

// The lock changes owners faster than the server re-evaluates its version, which has only two values. No waiter may miss its wake-up.
func TestBlockingLock(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		configs := threeConfigs(t)
		serveAll(t, configs, doorsService)
		var clients sync.WaitGroup
		var holders atomic.Int32
		for i := range 6 {
			c := dial(t, configs[i%3])
			clients.Go(func() {
				for range 6 {
					c.expect(fmt.Sprintf("lock door %d\r\n", i), ":1")
					if holders.Add(1) > 1 {
						t.Error("two clients hold the lock")
					}
					time.Sleep(time.Duration(i) * 100 * time.Microsecond)
					holders.Add(-1)
					c.expect(fmt.Sprintf("unlock door %d\r\n", i), ":1")
				}
			})
		}
		clients.Wait()
	})
}

// blinking is a service whose key has a different version only during the first attempt of "once", like a lock that is acquired and
// released between two evaluations of a read. All later attempts succeed.
type blinking struct {
	answering[any]
	hasFailed, isHeld bool
}

func (b *blinking) Apply(_ statemachine.Meta, c server.Command) (any, error) {
	if b.hasFailed {
		return true, nil
	}
	if c.Name() == "once" {
		b.hasFailed, b.isHeld = true, true
	}
	return nil, server.WouldBlock(0, false, "door")
}

func (b *blinking) Version(string) uint64 {
	if b.isHeld {
		b.isHeld = false
		return 1
	}
	return 0
}

func TestWaiterIsWokenByTransientVersionChange(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s, cfg := open(t, func() server.Service {
			return server.RESP(new(blinking), server.Write("early", 1).Waits(), server.Write("once", 1).Waits())
		}, "")
		awaitReady(t, s)
		waitWith(t, cfg, "early") // so that the key is already watched
		dial(t, cfg).expect("once\r\n", ":1")
	})
}

// Without versions, every write schedules a retry of all waiters, and each retry takes as long as a write.
func TestLastWaiterIsNotStarvedByWrites(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		service, _ := pilesService(false)
		configs := threeConfigs(t)
		cfg := configs[slices.IndexFunc(serveAll(t, configs, service), (*server.Server).IsLeader)]
		for i := range 40 {
			waitWith(t, cfg, fmt.Sprint("take 0 empty", i))
		}
		last, writer := waitWith(t, cfg, "take 1s mine"), dial(t, cfg)
		for i := range 200 {
			if i == 20 {
				writer.expect("put mine x\r\n", "+OK")
			}
			writer.expect("put other x\r\n", "+OK")
			time.Sleep(5 * time.Millisecond) // virtual time
		}
		expectPrefix(t, last, "+x")
	})
}

// A client that sends a large command and then blocks must not keep its input buffer reserved.
func TestWaitersReleaseInputBuffers(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		service, _ := pilesService(true)
		s, cfg := open(t, service, "[limits]\ncommand = \"256KiB\"\ninflight_bytes = \"1MiB\"\n")
		awaitReady(t, s)
		put := fmt.Sprintf("*3\r\n$3\r\nput\r\n$1\r\nb\r\n$%d\r\n%s\r\n", 150<<10, strings.Repeat("x", 150<<10))
		for range 12 { // 8 buffers of 256 KiB fit
			dial(t, cfg).expect(put+"take 0 reply\r\n", "+OK")
			settle()
		}
	})
}
