package client_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/statemachine"
)

// mockCluster is three nodes that share a session table and respond to leader probes. Node 1 leads at first. It is also the client's
// Dialer, and forwards connections to balancerAddress to the nodes.
type mockCluster struct {
	t         *testing.T
	network   client.Dialer
	table     *table
	addresses []string // by node ID minus one
	dials     atomic.Int64
	probes    atomic.Int64
	served    sync.WaitGroup

	mu       sync.Mutex
	nodes    [4]mockState // by node ID
	backends []int        // the nodes to which the next connections to balancerAddress go; the last one repeats
	isHidden bool         // dials to the nodes' own addresses time out
	dead     string       // dials to this address time out
	commands []uint64     // the node that received each read or write
}

type mockState struct {
	term, leader uint64
	isSilent     bool          // the node sends nothing
	isStuck      bool          // the node responds only to probes
	delay        time.Duration // latency of reads and writes
	probeDelay   time.Duration
	dropsReplies bool     // the node applies requests, but responds only to probes
	executing    []uint64 // for wire.View
	hint         string   // the leader hint in the reply to a cluster probe
}

const balancerAddress = "balancer:1"

func newMockCluster(t *testing.T) *mockCluster {
	m := &mockCluster{t: t, network: nettest.Dialer(t), table: newTable(nil)}
	t.Cleanup(m.served.Wait)
	for id := uint64(1); id <= 3; id++ {
		l := nettest.Listen(t)
		t.Cleanup(func() { _ = l.Close() })
		m.addresses, m.nodes[id] = append(m.addresses, l.Addr().String()), mockState{term: 1, leader: 1}
		m.served.Go(func() {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				m.served.Go(func() { m.serveConn(id, conn) })
			}
		})
	}
	return m
}

func (m *mockCluster) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	m.dials.Add(1)
	m.mu.Lock()
	isBlocked := m.isHidden && address != balancerAddress
	if address == balancerAddress {
		address = m.addresses[m.backends[0]-1]
		m.backends = m.backends[min(1, len(m.backends)-1):]
	}
	isBlocked = isBlocked || address == m.dead
	m.mu.Unlock()
	if isBlocked {
		<-ctx.Done()
	}
	return m.network.DialContext(ctx, network, address)
}

func (m *mockCluster) open(addresses ...string) *client.Client {
	return openWith(m.t, client.Options{Addresses: addresses, Dialer: m})
}

func (m *mockCluster) change(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

func (m *mockCluster) received() (commands string) {
	m.change(func() { commands = fmt.Sprint(m.commands) })
	return commands
}

func (m *mockCluster) serveConn(id uint64, conn net.Conn) {
	defer conn.Close()
	if wire.ReadPreamble(conn) != nil {
		return
	}
	for {
		request, err := wire.ReadFrame(conn, 1<<20)
		if err != nil {
			return
		}
		var state mockState
		m.change(func() {
			state = m.nodes[id]
			if request.Group != wire.ProbeGroup && request.Kind <= wire.Read {
				m.commands = append(m.commands, id)
			}
		})
		if !state.isSilent {
			m.served.Go(func() { _, _ = conn.Write(m.respond(id, state, request)) })
		}
	}
}

func (m *mockCluster) respond(id uint64, state mockState, request wire.Frame) []byte {
	var reply wire.Frame
	switch {
	case request.IsLeaderProbe():
		m.probes.Add(1)
		time.Sleep(state.probeDelay)
		reply.Payload = wire.AppendView(nil,
			wire.View{Group: request.Bound, Term: state.term, Leader: state.leader, Node: id, Address: m.addresses[id-1], Executing: state.executing})
	case request.IsWatchProbe():
		reply.Leader = state.hint
	case state.isStuck, request.Kind == wire.CancelWatch:
		return nil
	case state.leader == 0:
		reply.Status = wire.NoLeader
	case request.Kind == wire.Watch:
		response := fmt.Append(nil, id)
		return append(wire.AppendNoticeHead(nil, request.ID, wire.Notice{Answer: response}), response...)
	default:
		if request.Kind <= wire.Read {
			time.Sleep(state.delay)
		}
		reply = m.table.serve(0, request)
		if state.dropsReplies {
			return nil
		}
		if state.leader != id {
			reply.Leader = m.addresses[state.leader-1]
		}
	}
	reply.ID, reply.Kind = request.ID, wire.Reply
	return wire.AppendFrame(nil, reply)
}

const electionTime = 300 * time.Millisecond

// replaceLeader puts node 1 into the given faulty state, and makes the other nodes elect node 3 after electionTime.
func (m *mockCluster) replaceLeader(fault mockState) {
	m.change(func() { m.nodes[1] = fault })
	m.served.Go(func() {
		time.Sleep(electionTime)
		m.change(func() { m.nodes[2], m.nodes[3] = mockState{term: 2, leader: 3}, mockState{term: 2, leader: 3} })
	})
}

func leaderFaults() map[string]mockState {
	return map[string]mockState{"silent": {isSilent: true}, "partitioned": {term: 1, leader: 1, isStuck: true}}
}

func wantWithin(t *testing.T, start time.Time, limit time.Duration) {
	t.Helper()
	if took := time.Since(start); took > limit {
		t.Errorf("took %v, want at most %v", took, limit)
	}
}

func TestRequestsMoveToANewLeader(t *testing.T) {
	operations := map[string]func(context.Context, *client.Client) error{
		"Call": func(ctx context.Context, c *client.Client) error {
			_, err := c.Call(ctx, command("x"))
			return err
		},
		"Call in another group": func(ctx context.Context, c *client.Client) error {
			_, err := c.Group(7).Call(ctx, command("x"))
			return err
		},
		"Start": func(ctx context.Context, c *client.Client) error {
			first, second := c.Start(ctx, command("x")), c.Start(ctx, command("y"))
			_, err := first.Wait(ctx)
			_, other := second.Wait(ctx)
			return errors.Join(err, other)
		},
		"Read": func(ctx context.Context, c *client.Client) error {
			_, err := c.Read(ctx, nil)
			return err
		},
		"stale read": func(ctx context.Context, c *client.Client) error {
			_, err := c.Group(1).Read(ctx, nil, client.Stale(time.Second))
			return err
		},
	}
	for faultName, fault := range leaderFaults() {
		for name, operation := range operations {
			for _, isBalanced := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s/%s/balancer=%v", faultName, name, isBalanced), func(t *testing.T) {
					nettest.Virtual(t, func(t *testing.T) {
						m := newMockCluster(t)
						addresses := m.addresses
						if isBalanced { // the first spare connection reaches the old leader again
							addresses, m.backends = []string{balancerAddress}, []int{1, 1, 2}
						}
						c := m.open(addresses...)
						mustCall(t, c, command("before"))
						time.Sleep(time.Second)
						m.replaceLeader(fault)
						start := time.Now()
						if err := operation(t.Context(), c); err != nil {
							t.Fatal(err)
						}
						if isBalanced {
							wantWithin(t, start, electionTime+200*time.Millisecond)
						} else {
							wantWithin(t, start, electionTime+100*time.Millisecond)
						}
					})
				})
			}
		}
	}
}

// The old leader's disk has stalled. It reports the new leader, but does not complete the write.
func TestWriteFailsOverFromFormerLeader(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		m := newMockCluster(t)
		c := m.open(m.addresses...)
		mustCall(t, c, command("before"))
		time.Sleep(time.Second)
		m.replaceLeader(mockState{term: 2, leader: 3, isStuck: true})
		start := time.Now()
		mustCall(t, c, command("x"))
		wantWithin(t, start, electionTime+100*time.Millisecond)
	})
}

func TestWatchFailsOverToHealthyNode(t *testing.T) {
	for name, fail := range map[string]func(*mockCluster){
		"silent leader":     func(m *mockCluster) { m.replaceLeader(mockState{isSilent: true}) },
		"leader steps down": func(m *mockCluster) { m.replaceLeader(mockState{term: 1, isStuck: true}) },
		"silent follower":   func(m *mockCluster) { m.change(func() { m.nodes[1].isSilent = true }) },
	} {
		for _, isBalanced := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/balancer=%v", name, isBalanced), func(t *testing.T) {
				nettest.Virtual(t, func(t *testing.T) {
					m := newMockCluster(t)
					if name == "silent follower" {
						m.nodes[1].leader, m.nodes[2].leader, m.nodes[3].leader = 3, 3, 3
					}
					addresses := m.addresses
					if isBalanced {
						addresses, m.backends = []string{balancerAddress}, []int{1, 2}
					}
					var start time.Time
					for event, err := range m.open(addresses...).Stream(t.Context(), statemachine.Request{IsRead: true}, false) {
						if err != nil || start.IsZero() != (string(event.Answer) == "1") {
							t.Fatalf("got %q, %v", event.Answer, err)
						}
						if !start.IsZero() {
							break
						}
						time.Sleep(1050 * time.Millisecond)
						if dials := m.dials.Load(); dials != 1 {
							t.Errorf("a watch on a healthy node caused %d dials, want 1", dials)
						}
						fail(m)
						start = time.Now()
					}
					wantWithin(t, start, 600*time.Millisecond)
				})
			})
		}
	}
}

// The replies to a watch name no leader, so the hint must come from a probe.
func TestWatchMovesToTheLeaderOfItsOnlyAddress(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		m := newMockCluster(t)
		m.nodes[2].hint = m.addresses[0]

		var servedBy string
		c := m.open(m.addresses[1])
		for event, err := range c.Stream(t.Context(), statemachine.Request{IsRead: true}, false) {
			if err != nil {
				t.Fatal(err)
			}
			if servedBy += string(event.Answer); len(servedBy) == 2 {
				break
			}
			m.change(func() { m.nodes[2].isSilent = true })
		}
		if servedBy != "21" {
			t.Errorf("the watch was served by the nodes %s, want 2 and then 1", servedBy)
		}
	})
}

// The write in flight is not resent, but later writes do not wait for it.
func TestWriteWithoutSessionIsNotResent(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		m := newMockCluster(t)
		c := m.open(m.addresses...)
		mustCall(t, c, command("before"))
		time.Sleep(time.Second)
		m.replaceLeader(mockState{isSilent: true})
		var first sync.WaitGroup
		first.Go(func() {
			if _, err := c.Write(t.Context(), []byte("x")); !errors.Is(err, client.ErrUnknown) {
				t.Errorf("got %v, want ErrUnknown", err)
			}
		})
		time.Sleep(electionTime + 100*time.Millisecond)
		if _, err := c.Write(t.Context(), []byte("y")); err != nil {
			t.Error(err)
		}
		first.Wait()
		m.table.want(t, 2, 1, 1)
	})
}

func TestSlowRequestIsNotDuplicated(t *testing.T) {
	for name, test := range map[string]struct {
		delay    time.Duration
		backends []int
		prepare  func(*mockCluster)
	}{
		"leader":                     {delay: 8 * time.Second},
		"outdated witness":           {delay: 8 * time.Second, prepare: func(m *mockCluster) { m.nodes[1].term, m.nodes[3].term, m.nodes[2].leader = 2, 2, 2 }},
		"leader behind a balancer":   {delay: 8 * time.Second, backends: []int{1, 2}},
		"follower behind a balancer": {delay: 8 * time.Second, backends: []int{2, 1}},
	} {
		t.Run(name, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				m := newMockCluster(t)
				addresses, want := m.addresses, "[1]"
				if m.backends = test.backends; m.backends != nil {
					addresses, want = []string{balancerAddress}, fmt.Sprint(m.backends[:1])
				}
				m.nodes[1].delay, m.nodes[2].delay = test.delay, test.delay
				if test.prepare != nil {
					test.prepare(m)
				}
				if _, err := m.open(addresses...).Read(t.Context(), nil); err != nil {
					t.Error(err)
				}
				if got := m.received(); got != want {
					t.Errorf("nodes %s received the request, want %s", got, want)
				}
			})
		})
	}
}

// During a slow request, the client redials an address that may be a load balancer, to query a second node (a witness) for the leader.
// The number of dials must be bounded if the address always leads to the same node.
func TestSearchForAWitnessIsBounded(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		m := newMockCluster(t)
		m.backends, m.nodes[1].delay = []int{1}, time.Second
		for address, want := range map[string]int64{m.addresses[0]: 1, balancerAddress: 6} {
			m.dials.Store(0)
			c := m.open(address)
			for i := range 20 {
				mustCall(t, c, command(address, i))
				time.Sleep(time.Second)
			}
			if dials := m.dials.Load(); dials != want {
				t.Errorf("%d dials to %s, want %d", dials, address, want)
			}
		}
	})
}

// Slow requests trigger leader probes. Slow probes must not trigger further probes, or an idle client would never stop.
func TestIdleClientStopsProbing(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		m := newMockCluster(t)
		for id := range m.nodes {
			m.nodes[id].delay, m.nodes[id].probeDelay = 2*time.Second, 250*time.Millisecond
		}
		mustCall(t, m.open(m.addresses...), command("x"))
		time.Sleep(time.Second)
		before := m.probes.Load()
		time.Sleep(time.Minute)
		if n := m.probes.Load() - before; n != 0 {
			t.Errorf("an idle client sent %d probes, want 0", n)
		}
	})
}

// The client can reach only the load balancer, and its connection leads to a follower that names the leader in every reply.
func TestUnreachableLeaderAddressStallsNoRequest(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		m := newMockCluster(t)
		m.backends, m.isHidden = []int{2}, true
		c, delayed := m.open(balancerAddress), 0
		for i := range 100 {
			start := time.Now()
			mustCall(t, c, command(i))
			wantWithin(t, start, 150*time.Millisecond)
			if time.Since(start) > 50*time.Millisecond {
				delayed++
			}
			time.Sleep(500 * time.Millisecond)
		}
		if delayed > 2 {
			t.Errorf("%d requests waited for a dial, want one per 30 s", delayed)
		}
	})
}

// A node without a leader rejects requests immediately, so no timeout fires. The client must still redial the load balancer to reach
// another node.
func TestRedialsBalancerWhenNodeHasNoLeader(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		m := newMockCluster(t)
		m.backends, m.nodes[2].leader = []int{2, 1}, 0
		start := time.Now()
		mustCall(t, m.open(balancerAddress), command("x"))
		wantWithin(t, start, 2*time.Second)
	})
}

func TestSearchForAWitnessContinuesBehindABalancer(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		m := newMockCluster(t)
		m.backends = []int{1, 1, 1, 1, 1, 1, 1, 3} // client affinity
		c := m.open(balancerAddress)
		mustCall(t, c, command("before"))
		time.Sleep(time.Second)
		m.change(func() { m.nodes[1], m.nodes[3] = mockState{term: 1, isStuck: true}, mockState{term: 2, leader: 3} })
		start := time.Now()
		mustCall(t, c, command("x"))
		wantWithin(t, start, 4*time.Second)
	})
}

func TestNewClientDoesNotWaitForADeadMachine(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		m := newMockCluster(t)
		m.dead = m.addresses[0]
		m.replaceLeader(mockState{isSilent: true})
		start := time.Now()
		mustCall(t, m.open(m.addresses...), command("x"))
		wantWithin(t, start, 600*time.Millisecond)
	})
}

// The balancer selects the dead machine until shortly after the client has closed its connection.
func TestRedialThroughABalancerDoesNotWaitForADeadMachine(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		m := newMockCluster(t)
		m.backends = []int{1}
		c := m.open(balancerAddress)
		mustCall(t, c, command("before"))
		time.Sleep(time.Second)
		m.change(func() { m.dead = m.addresses[0] })
		m.replaceLeader(mockState{isSilent: true})
		time.AfterFunc(1500*time.Millisecond, func() { m.change(func() { m.backends = []int{3} }) })
		start := time.Now()
		mustCall(t, c, command("x"))
		wantWithin(t, start, 2*time.Second)
	})
}
