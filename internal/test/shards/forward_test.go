package shards

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// forwarding is a cluster of four nodes with one shard, so one node, the outsider, has no replica.
type forwarding struct {
	*cluster
	outsider int
}

var panickingRead = statemachine.Read("panic", func(*counters, string) (int, error) { panic("on purpose") }).Key()

func startForwarding(t *testing.T, configure ...func(*config.Config)) forwarding {
	c := forwarding{cluster: start(t, server.Typed(newCounters, increment, get, panickingRead, fatalRead, largeRead), 4, 1, configure...)}
	c.outsider = slices.IndexFunc(c.Servers, func(s *server.Server) bool { return s.Node().Group(shard.FirstGroup) == nil })
	c.await("a leader", func() bool { return c.dispatcher().Leader() != 0 })
	return c
}

func (c forwarding) dispatcher() *node.Group {
	return private.Of(c.Servers[c.outsider].Node()).ClientGroup(shard.FirstGroup)
}

// request sends an HTTP request for a key, with at most one header.
func (c forwarding) request(ctx context.Context, i int, command, key string, header ...string) (*http.Response, error) {
	r, _ := http.NewRequestWithContext(ctx, "POST", "http://"+c.httpAddress[i]+"/"+command, strings.NewReader(strconv.Quote(key)))
	r.Header.Set("Content-Type", "application/json")
	if header != nil {
		r.Header.Set(header[0], header[1])
	}
	return c.httpClient.Do(r)
}

func (c forwarding) incrementOverHTTP(i int, key string, header ...string) (int, error) {
	response, err := c.request(c.t.Context(), i, "increment", key, header...)
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	return strconv.Atoi(strings.TrimSpace(string(body)))
}

// firstWatchResult returns the first result of a new watch.
func (c forwarding) firstWatchResult(read *statemachine.Command[*counters, string, int], i int, key string) (int, error) {
	for n, err := range read.Watch(c.t.Context(), c.Servers[i], key) {
		return n, err
	}
	panic("a watch ended without an error")
}

// watch tracks the latest value of a key in the background. The test fails if the watch reports an error or the value decreases.
func (c forwarding) watch(ctx context.Context, via statemachine.Streamer, key string) *atomic.Int64 {
	latest := new(atomic.Int64)
	go func() {
		for n, err := range get.Watch(ctx, via, key) { // a lower index is reported as ErrHistoryReset
			if before := latest.Swap(int64(n)); ctx.Err() == nil && (err != nil || int64(n) < before) {
				c.t.Errorf("watch: got %d, %v after %d", n, err, before)
			}
		}
	}()
	return latest
}

// watchEvents is watch for server-sent events. Unlike the Go API, it does not resubscribe if the server ends the watch.
func (c forwarding) watchEvents(i int, key string) *atomic.Int64 {
	response, err := c.request(c.t.Context(), i, "get", key, "Accept", "text/event-stream")
	if err != nil {
		c.t.Fatal(err)
	}
	latest := new(atomic.Int64)
	go func() {
		defer response.Body.Close()
		for lines := bufio.NewScanner(response.Body); lines.Scan() && c.t.Context().Err() == nil; {
			if data, ok := strings.CutPrefix(lines.Text(), "data: "); ok {
				n, err := strconv.ParseInt(data, 10, 64)
				if before := latest.Swap(n); err != nil || n < before {
					c.t.Errorf("events of node %d: got %s after %d", i+1, data, before)
				}
			}
		}
	}()
	return latest
}

func TestNodeWithoutReplicaServesClients(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := startForwarding(t, func(cfg *config.Config) { cfg.Limits.Subscribers = 5 })
		ctx, outsider, leader := t.Context(), c.Servers[c.outsider], int(c.dispatcher().Leader()-1)
		for range 2 {
			if n, err := c.incrementOverHTTP(c.outsider, "k", "Idempotency-Key", "once"); n != 1 {
				t.Fatalf("write with an idempotency key = %d, %v; want 1", n, err)
			}
		}
		query, _ := get.With("k")
		for _, level := range []node.ReadLevel{node.Linearizable, node.Lease, node.Stale(0), node.Stale(time.Second), node.AtLeast(2)} {
			result, err := c.dispatcher().Read(ctx, query.Command, level)
			if n, _ := get.DecodeResponse(result.Answer); n != 1 {
				t.Errorf("read at %v = %d, %v; want 1", level, n, err)
			}
		}
		short, cancel := context.WithTimeout(ctx, 250*time.Millisecond)
		defer cancel()
		if _, err := c.dispatcher().Read(short, query.Command, node.AtLeast(1000)); err == nil || strings.Contains(err.Error(), "index 0") {
			t.Errorf("read at a future index: %v", err)
		}
		if err := c.dispatcher().CatchUp(ctx); err != nil {
			t.Error(err)
		}
		_, readErr := panickingRead.Call(ctx, outsider, "k")
		if _, err := c.firstWatchResult(panickingRead, c.outsider, "k"); !errors.Is(err, node.ErrQueryPanic) ||
			!errors.Is(readErr, node.ErrQueryPanic) {
			t.Errorf("read error = %v, watch error = %v; want ErrQueryPanic for both", readErr, err)
		}

		// Four watchers on the outsider share the last subscription that the leader has capacity for.
		watching, stopWatching := context.WithCancel(ctx)
		defer stopWatching()
		for range 4 {
			local, proxied := c.watch(watching, c.Servers[leader], "k"), c.watch(watching, outsider, "k")
			c.await("the first results", func() bool { return local.Load() == 1 && proxied.Load() == 1 })
		}
		if _, err := c.firstWatchResult(get, c.outsider, "other"); !errors.Is(err, statemachine.ErrWatchLimit) {
			t.Errorf("watch beyond the leader's limit: got %v, want ErrWatchLimit", err)
		}
		stopWatching()

		session, err := c.dispatcher().OpenSession(ctx)
		if err != nil {
			t.Fatal(err)
		}
		c.await("quiescence", func() bool { return c.Servers[leader].Node().Group(shard.FirstGroup).Status().Resting })
		c.Kill(leader)
		if n, err := increment.Call(ctx, outsider, "other"); n != 1 && node.OutcomeOf(err) != node.Unknown {
			t.Fatalf("write after killing a quiesced leader = %d, %v; want 1 or an unknown outcome", n, err)
		}
		command, _ := increment.With("k")
		if _, err := session.Propose(ctx, command.Command); err != nil {
			t.Fatal(err)
		}

		// An idle watch gets confirmations, until the shard loses its quorum.
		for u, err := range get.Updates(ctx, outsider, "k") {
			if errors.Is(err, statemachine.ErrUnconfirmed) && leader < 0 {
				break
			}
			if err != nil || u.Answer != 2 || leader < 0 {
				t.Fatalf("update = %+v, %v; want 2 with a quorum, and ErrUnconfirmed without one", u, err)
			}
			if !u.IsChanged {
				c.Kill(slices.IndexFunc(c.Servers, func(s *server.Server) bool {
					return s != nil && s != outsider && s != c.Servers[c.dispatcher().Leader()-1]
				}))
				leader = -1
			}
		}
	})
}

// The leader's replica moves to the outsider and back, while clients use every port of both nodes.
func TestMovesCauseNoClientError(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := startForwarding(t)
		time.Sleep(3 * time.Second) // a new planner waits this long, and load before the moves would only cost time
		ctx, nodes := t.Context(), []int{int(c.dispatcher().Leader() - 1), c.outsider}
		var writers sync.WaitGroup
		var done atomic.Bool
		defer writers.Wait()
		defer done.Store(true)
		// write repeats an operation that adds step to its own key.
		write := func(i int, port string, step int, operation func(key string) (int, error)) {
			writers.Go(func() {
				for key, want := fmt.Sprint(port, i), step; !done.Load(); want += step {
					started := time.Now()
					written, writeErr := operation(key)
					read, readErr := get.Call(ctx, c.Servers[i], key)
					watched, watchErr := c.firstWatchResult(get, i, key)
					if took := time.Since(started); written != want || read != want || watched != want || took > 500*time.Millisecond {
						t.Errorf("%s: wrote %d, read %d, watched %d in %v, want %d: %v", key, written, read, watched, took, want,
							errors.Join(writeErr, readErr, watchErr))
						return
					}
					// The period is less than a tick, so some calls use a stale map. All writers wake together and share fsyncs.
					const period = 90 * time.Millisecond
					time.Sleep(time.Until(time.Now().Truncate(period).Add(period)))
				}
			})
		}
		var watchers []*atomic.Int64
		watchedKey := fmt.Sprint("local", c.outsider)
		for _, i := range nodes {
			binary, err := client.Open(client.Options{Dialer: nettest.Dialer(t), Addresses: []string{c.Members[i].Client}})
			redis, dialErr := nettest.Dial(t, c.Members[i].Client)
			if err != nil || dialErr != nil {
				t.Fatal(err, dialErr)
			}
			t.Cleanup(func() { _, _ = binary.Close(), redis.Close() })
			watchers = append(watchers, c.watch(ctx, c.Servers[i], watchedKey), c.watch(ctx, binary, watchedKey), c.watchEvents(i, watchedKey))
			write(i, "local", 1, func(key string) (int, error) { return increment.Call(ctx, c.Servers[i], key) })
			write(i, "binary", 1, func(key string) (int, error) { return increment.Call(ctx, binary, key) })
			write(i, "http", 1, func(key string) (int, error) { return c.incrementOverHTTP(i, key) })
			replies := bufio.NewReader(redis)
			write(i, "pipeline", 2, func(key string) (n int, err error) {
				fmt.Fprintf(redis, "increment %s\r\nincrement %[1]s\r\n", key)
				_, err = fmt.Fscanf(replies, ":%d\n:%d\n", &n, &n)
				return n, err
			})
		}
		query, _ := get.With("k")
		waiting := private.Of(c.Servers[nodes[0]].Node()).ClientGroup(shard.FirstGroup).GoRead(query.Command, node.AtLeast(1<<40))
		for _, i := range nodes {
			n := c.Servers[i].Node()
			if err := private.Of(n).Decommission(ctx, uint64(i+1), true); err != nil {
				t.Fatal(err)
			}
			c.await("the eviction", func() bool { return n.Group(shard.FirstGroup) == nil })
			if err := private.Of(n).Decommission(ctx, uint64(i+1), false); err != nil {
				t.Fatal(err)
			}
		}
		done.Store(true)
		writers.Wait()
		short, cancel := context.WithTimeout(ctx, time.Millisecond)
		defer cancel()
		if _, err := waiting.Wait(short); short.Err() == nil {
			t.Errorf("a read that was waiting on the evicted replica ended with %v", err)
		}
		last, err := increment.Call(ctx, c.Servers[0], watchedKey)
		if err != nil {
			t.Fatal(err)
		}
		for _, latest := range watchers {
			c.await("the last value", func() bool { return latest.Load() == int64(last) })
		}
	})
}
