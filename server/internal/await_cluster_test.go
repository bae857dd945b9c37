package internal_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/resptest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// The tests use a virtual clock, on which a sleep returns once the cluster has done all that is due.

// waiterDelay is long enough for a waiter to reach the leader, and shorter than a turn.
const waiterDelay = 200 * time.Millisecond

// The commands of a queue for each name, which also work on shards.
var (
	put = statemachine.Write("put", func(s *queues, _ statemachine.Meta, name string) (int, error) {
		s.Jobs.Set(name, s.Jobs.At(name)+1)
		return s.Jobs.At(name), nil
	}).Key()
	take      = declareTake().Waits(ErrEmpty, func(s *queues, a takeArgs) int { return s.Jobs.At(a.Queue) })
	countMiss = statemachine.Read("misses", func(s *queues, name string) (int, error) { return s.Misses.At(name), nil }).Key()
)

// queues counts the jobs of each queue, the takes that have succeeded, and those that have failed.
type queues struct{ Jobs, Taken, Misses statemachine.Map[string, int] }

type takeArgs struct{ Queue, Worker string }

// declareTake declares the write without Waits. It returns the number of the job, from 1.
func declareTake() *statemachine.Command[*queues, takeArgs, int] {
	return statemachine.Write("take", func(s *queues, _ statemachine.Meta, a takeArgs) (int, error) {
		if s.Jobs.At(a.Queue) == 0 {
			s.Misses.Set(a.Queue, s.Misses.At(a.Queue)+1)
			return 0, ErrEmpty
		}
		s.Jobs.Set(a.Queue, s.Jobs.At(a.Queue)-1)
		s.Taken.Set(a.Queue, s.Taken.At(a.Queue)+1)
		return s.Taken.At(a.Queue), nil
	}).Key("Queue")
}

func newQueues() *queues { return new(queues) }

func service() server.Service { return server.Typed(newQueues, put, take, countMiss) }

type cluster struct {
	*servertest.Cluster
	t      testing.TB
	caller *client.Client
	http   map[uint64]string // addresses by node ID
}

func start(t testing.TB, service server.Service, nodes int, configure ...func(*config.Config)) *cluster {
	c := &cluster{t: t, http: map[uint64]string{}}
	for id := range uint64(nodes) {
		c.http[id+1] = nettest.Address(t)
	}
	c.Cluster = servertest.Start(t, service, nodes, append(configure, func(cfg *config.Config) {
		for i := range cfg.Members {
			cfg.Members[i].HTTP = c.http[cfg.Members[i].ID]
		}
	})...)
	c.caller = c.Client(nettest.Dialer(t))
	return c
}

// clientOf returns a client that waits on node i.
func (c *cluster) clientOf(i int, password string) *client.Client {
	options := client.Options{Dialer: nettest.Dialer(c.t), Password: password}
	for j := range c.Members {
		options.Addresses = append(options.Addresses, c.Members[(i+j)%len(c.Members)].Client)
	}
	opened, err := client.Open(options)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = opened.Close() })
	return opened
}

func (c *cluster) leader() int {
	return slices.IndexFunc(c.Servers, func(s *server.Server) bool { return s != nil && s.IsLeader() })
}

func (c *cluster) put(queue string) {
	c.t.Helper()
	if _, err := put.Call(c.t.Context(), c.caller, queue); err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) misses(queue string) int {
	c.t.Helper()
	n, err := countMiss.Call(c.t.Context(), c.caller, queue)
	if err != nil {
		c.t.Fatal(err)
	}
	return n
}

// post sends a take to node i, and returns the status and the body, or else the error.
func (c *cluster) post(ctx context.Context, i int, queue string, headers ...string) string {
	body := strings.NewReader(`{"queue":"` + queue + `"}`)
	request, _ := http.NewRequestWithContext(ctx, "POST", "http://"+c.http[uint64(i+1)]+"/take", body)
	for pair := range slices.Chunk(headers, 2) {
		request.Header.Set(pair[0], pair[1])
	}
	web := http.Client{Transport: &http.Transport{DialContext: nettest.Dialer(c.t).DialContext, DisableKeepAlives: true}}
	response, err := web.Do(request)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return response.Status[:4] + strings.TrimSpace(string(text))
}

// redis sends commands to node i until ctx is done, and returns the first line of the last reply, or else the error.
func (c *cluster) redis(ctx context.Context, i int, lines ...string) (reply string) {
	conn, err := nettest.Dial(c.t, c.Members[i].Client)
	if err != nil {
		return err.Error()
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	r := resptest.New(conn)
	for _, line := range lines {
		if reply, err = r.Do(line, time.Hour); err != nil {
			return err.Error()
		}
	}
	return reply
}

// background starts a wait, and lets it reach the leader.
func background(wait func() string) <-chan string {
	result := make(chan string, 1)
	go func() { result <- wait() }()
	time.Sleep(waiterDelay)
	return result
}

// expect checks that a wait has ended with a result that contains want, or that it continues if want is "".
func expect(t *testing.T, result <-chan string, want string) {
	t.Helper()
	time.Sleep(waiterDelay)
	select {
	case got := <-result:
		if want == "" || !strings.Contains(got, want) {
			t.Fatalf("the wait has ended with %q, want %q", got, want)
		}
	default:
		if want != "" {
			t.Fatalf("the wait continues, want %q", want)
		}
	}
}

// freezer is a dialer whose connections send nothing from isFrozen until resumed is closed.
type freezer struct {
	client.Dialer
	isFrozen atomic.Bool
	resumed  chan struct{}
}

type frozenConn struct {
	net.Conn
	*freezer
}

func (f *freezer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := f.Dialer.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return frozenConn{conn, f}, nil
}

func (c frozenConn) Write(p []byte) (int, error) {
	if c.isFrozen.Load() {
		<-c.resumed
	}
	return c.Conn.Write(p)
}

// Close is also suspended, because a stopped process keeps its connections.
func (c frozenConn) Close() error {
	if c.isFrozen.Load() {
		go func() { <-c.resumed; _ = c.Conn.Close() }()
		return nil
	}
	return c.Conn.Close()
}
