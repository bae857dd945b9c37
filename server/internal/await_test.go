package internal_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

// await waits for a job in Go, and returns its number as "job N", or else the error.
func await(ctx context.Context, s statemachine.Caller, queue string) string {
	job, err := take.Await(ctx, s, takeArgs{Queue: queue})
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint("job ", job)
}

// waiter waits for a job of the queue "q" on one interface. prefix precedes the number of the job in its result.
type waiter struct {
	prefix string
	wait   func(ctx context.Context, c *cluster, node int) string
}

var waiters = []waiter{
	{"job ", func(ctx context.Context, c *cluster, i int) string { return await(ctx, c.clientOf(i, ""), "q") }},
	{"job ", func(ctx context.Context, c *cluster, i int) string { return await(ctx, c.Servers[i].Session(), "q") }},
	{"200 ", func(ctx context.Context, c *cluster, i int) string { return c.post(ctx, i, "q", "Connect-Wait", "10m") }},
	{":", func(ctx context.Context, c *cluster, i int) string { return c.redis(ctx, i, "await 0 take q w") }},
}

func (w waiter) start(ctx context.Context, c *cluster, node int) <-chan string {
	return background(func() string { return w.wait(ctx, c, node) })
}

// startWorkers runs workers on all nodes until the test ends, and sends their jobs to the result.
// They have the given number of different arguments.
func startWorkers(c *cluster, count, arguments int) <-chan int {
	jobs := make(chan int, 1000)
	var workers sync.WaitGroup
	clients := []*client.Client{c.clientOf(0, ""), c.clientOf(1, ""), c.clientOf(2, "")}
	c.t.Cleanup(workers.Wait)
	for i := range count {
		workers.Go(func() {
			for {
				job, err := take.Await(c.t.Context(), clients[i%len(clients)], takeArgs{"q", strconv.Itoa(i % arguments)})
				if err != nil {
					return
				}
				jobs <- job
			}
		})
	}
	return jobs
}

func TestWorkersRarelyMissAndIdleWithoutWrites(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, service(), 3)
		jobs := startWorkers(c, 100, 100)
		time.Sleep(5 * time.Second)
		group := c.Servers[c.leader()].Node().Group(1)
		before := group.Status().LastIndex
		time.Sleep(time.Minute)
		if after := group.Status().LastIndex; after != before {
			t.Errorf("an idle minute has added %d log entries", after-before)
		}

		claims := 0
		for _, burst := range slices.Concat(slices.Repeat([]int{1}, 110), []int{2, 7, 30, 150}) {
			var pushes sync.WaitGroup
			for range burst {
				pushes.Go(func() { c.put("q") })
			}
			pushes.Wait()
			claims += burst
			if time.Sleep(waiterDelay); len(jobs) != claims {
				t.Fatalf("the workers have %d of %d jobs", len(jobs), claims)
			}
		}
		misses := c.misses("q")
		if t.Logf("%d of %d claims were empty", misses, claims+misses); 20*misses >= claims+misses {
			t.Error("want under 5 %")
		}
	})
}

func TestWaitersAreServedInOrder(t *testing.T) {
	for name, test := range map[string]struct {
		nodes, shards int
		storage       string
	}{"memory": {3, 0, ""}, "disk": {3, 0, "disk"}, "a node without the shard": {4, 1, ""}} {
		t.Run(name, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				c := start(t, service(), test.nodes, func(cfg *config.Config) {
					cfg.Shards.Count, cfg.State.Storage = test.shards, test.storage
				})
				other := background(func() string { return await(t.Context(), c.caller, "other") })
				var results []<-chan string
				for _, w := range waiters {
					for node := range test.nodes {
						results = append(results, w.start(t.Context(), c, node))
					}
				}
				time.Sleep(time.Minute) // longer than every timeout of a request

				for i, result := range results {
					c.put("q")
					expect(t, result, waiters[i/test.nodes].prefix+strconv.Itoa(i+1))
				}
				expect(t, other, "")
				if misses := c.misses("q"); misses > 0 {
					t.Errorf("%d claims were empty", misses)
				}
			})
		})
	}
}

// Without a prompt notice that a waiter has left, each would hold its turn until the next keepalive.
func TestBacklogIsServedWithoutPauses(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		one := declareTake().Waits(ErrEmpty, func(s *queues, a takeArgs) int { return min(1, s.Jobs.At(a.Queue)) })
		c := start(t, server.Typed(newQueues, put, one), 3)
		follower := c.Servers[(c.leader()+1)%3]
		var last <-chan string
		for range 10 {
			last = background(func() string {
				job, err := one.Await(t.Context(), interceptor{follower, func() {}, 5 * time.Millisecond}, takeArgs{Queue: "q"})
				return fmt.Sprint(job, err)
			})
		}
		for range 10 {
			c.put("q")
		}
		expect(t, last, "10 <nil>")
	})
}

func TestWaitersSurviveFailoverInOrder(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, service(), 3)
		leader := c.leader()
		var results []<-chan string
		for _, w := range waiters {
			results = append(results, w.start(t.Context(), c, (leader+1)%3))
		}
		moved := background(func() string { return await(t.Context(), c.clientOf(leader, ""), "other") })
		c.Kill(leader)
		time.Sleep(10 * time.Second)

		for i, result := range results {
			c.put("q")
			expect(t, result, waiters[i].prefix+strconv.Itoa(i+1))
		}
		c.put("other")
		expect(t, moved, "job 1")
	})
}

func TestEndedWaitTakesNoJob(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, service(), 3)
		follower := (c.leader() + 1) % 3
		ctx, cancel := context.WithCancel(t.Context())
		for _, w := range waiters {
			w.start(ctx, c, follower)
		}
		cancel()

		for _, s := range []statemachine.Streamer{c.caller, c.Servers[follower]} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, err := take.Await(ctx, s, takeArgs{Queue: "q"})
			cancel()
			isNotApplied := node.OutcomeOf(err) == node.NotApplied && !errors.Is(err, client.ErrUnknown)
			if !isNotApplied || !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%T: got %v, want a timeout that was not applied", s, err)
			}
		}
		expect(t, background(func() string { return c.post(t.Context(), follower, "q", "Connect-Wait", "300ms") }),
			`409 {"error":{"code":"EMPTY"`)
		expect(t, background(func() string { return c.redis(t.Context(), follower, "await 0.3 take q w") }), "-EMPTY")

		c.put("q")
		expect(t, waiters[0].start(t.Context(), c, follower), "job 1")
		if misses := c.misses("q"); misses > 0 {
			t.Errorf("the waits have made %d attempts", misses)
		}
	})
}

// interceptor calls before ahead of each write, and delays its response.
type interceptor struct {
	statemachine.Streamer
	before func()
	delay  time.Duration
}

func (i interceptor) Call(ctx context.Context, r statemachine.Request) ([]byte, error) {
	i.before()
	defer time.Sleep(i.delay)
	return i.Streamer.Call(ctx, r)
}

func TestStalledWaiterLosesItsTurn(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, service(), 1)
		background(func() string {
			return await(t.Context(), interceptor{c.caller, func() { <-t.Context().Done() }, 0}, "q")
		})
		second := waiters[0].start(t.Context(), c, 0)
		c.put("q")
		expect(t, second, "")
		time.Sleep(2 * time.Second)
		expect(t, second, "job 1")
	})
}

func TestWaiterKeepsItsPositionAfterMiss(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, service(), 1)
		steal := sync.OnceFunc(func() { _, _ = take.Call(t.Context(), c.caller, takeArgs{Queue: "q"}) })
		first := background(func() string { return await(t.Context(), interceptor{c.caller, steal, 0}, "q") })
		waiters[0].start(t.Context(), c, 0)
		c.put("q")
		expect(t, first, "")
		c.put("q")
		expect(t, first, "job 2")
	})
}

func TestRetryWithKeyDoesNotWait(t *testing.T) {
	for _, shards := range []int{0, 1} {
		nettest.Virtual(t, func(t *testing.T) {
			c := start(t, service(), 4, func(cfg *config.Config) { cfg.Shards.Count = shards })
			post := func(node int, wait string) <-chan string {
				return background(func() string { return c.post(t.Context(), node, "q", "Connect-Wait", wait, "Idempotency-Key", "k") })
			}
			expect(t, post(0, "100ms"), "EMPTY") // the key is not stored
			first := post(0, "1m")
			expect(t, first, "")
			c.put("q")
			expect(t, first, "200 1")
			for node := range c.Servers {
				expect(t, post(node, "1m"), "200 1")
			}
			if misses := c.misses("q"); misses > 0 {
				t.Errorf("%d claims were empty", misses)
			}
		})
	}
}

// retryOn starts a take with the idempotency key "k" on node i.
func retryOn(c *cluster, i int) <-chan string {
	return background(func() string {
		return c.post(c.t.Context(), i, "q", "Connect-Wait", "10m", "Idempotency-Key", "k")
	})
}

func TestWaitingRetryEndsWhenTheFirstRequestRuns(t *testing.T) {
	for _, storage := range []string{"memory", "disk"} {
		nettest.Virtual(t, func(t *testing.T) {
			c := start(t, service(), 3, func(cfg *config.Config) { cfg.State.Storage = storage })
			requests := []<-chan string{retryOn(c, 0), retryOn(c, 0), retryOn(c, 1), retryOn(c, 2)}
			other := background(func() string {
				return c.post(t.Context(), 0, "q", "Connect-Wait", "10m", "Idempotency-Key", "other")
			})

			c.put("q")
			time.Sleep(waiterDelay)
			for i, result := range requests {
				if len(result) == 0 {
					t.Fatalf("%s: request %d still waits", storage, i)
				}
			}
			for _, result := range requests {
				expect(t, result, "200 1")
			}

			expect(t, other, "")
			c.put("q")
			expect(t, other, "200 2")
		})
	}
}

// One of the four nodes has no replica of the shard.
func TestWaitingRetryEndsOnEveryNodeOfAShardedCluster(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, service(), 4, func(cfg *config.Config) { cfg.Shards.Count = 1 })
		requests := []<-chan string{retryOn(c, 0)}
		for i := range c.Servers {
			requests = append(requests, retryOn(c, i))
		}

		c.put("q")
		time.Sleep(time.Second) // the election timeout
		for _, result := range requests {
			expect(t, result, "200 1")
		}
	})
}

func TestWaitersCountAsWatches(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, service(), 1, func(cfg *config.Config) { cfg.Limits.Subscribers = 1 })
		first := waiters[0].start(t.Context(), c, 0)
		for _, w := range waiters {
			expect(t, w.start(t.Context(), c, 0), "limits.subscribers")
		}
		c.put("q")
		expect(t, first, "job 1")
	})
}

func TestWaiterNeedsWriteAccess(t *testing.T) {
	t.Setenv("AWAIT_PASSWORD", "a long enough password")
	nettest.Virtual(t, func(t *testing.T) {
		password, token, path := os.Getenv("AWAIT_PASSWORD"), access.NewToken(), filepath.Join(t.TempDir(), "users.toml")
		setRole := func(role string) {
			text := fmt.Sprintf("[[user]]\nname = 'default'\nrole = %q\npassword = 'env:AWAIT_PASSWORD'\ntoken = %q\n",
				role, access.HashToken(token))
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			time.Sleep(10 * time.Second)
		}
		setRole("write")
		c := start(t, service(), 1, func(cfg *config.Config) { cfg.Access.Users = path })
		startAll := func() []<-chan string {
			return []<-chan string{
				background(func() string { return await(t.Context(), c.clientOf(0, password), "q") }),
				background(func() string {
					return c.post(t.Context(), 0, "q", "Connect-Wait", "10m", "Authorization", "Bearer "+token)
				}),
				background(func() string { return c.redis(t.Context(), 0, `auth "`+password+`"`, "await 0 take q w") }),
			}
		}
		results := startAll()
		for _, result := range results {
			expect(t, result, "")
		}

		setRole("read")
		if _, err := put.Call(t.Context(), c.Servers[0], "q"); err != nil {
			t.Fatal(err)
		}
		for i, want := range []string{"has no permissions", "NOAUTH", "NOPERM"} {
			expect(t, results[i], want)
		}
		expect(t, background(func() string { return await(t.Context(), c.Servers[0], "q") }), "job 1")
		for _, result := range startAll() {
			expect(t, result, "has no permissions")
		}
	})
}

// A member without Waits rejects a waiter like a member of release 0.13.
func TestWaitDuringRollingUpgrade(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, server.Typed(newQueues, put, declareTake(), countMiss), 3)
		expect(t, waiters[0].start(t.Context(), c, 0), "wrong kind of request")
		old := c.leader()
		for i := range 3 {
			node := (old + 1 + i) % 3
			c.Kill(node)
			c.RestartWith(node, service())
			time.Sleep(5 * time.Second)
			result := waiters[0].start(t.Context(), c, old)
			expect(t, result, "")
			c.put("q")
			expect(t, result, fmt.Sprint("job ", i+1))
		}
	})
}

func TestTimerWakesWorker(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, server.Typed(New, Push, Pop, Release), 1)
		jobs := make(chan string, 1)
		go work(t.Context(), c.caller, func(job string) { jobs <- job })
		if _, err := Push.Call(t.Context(), c.caller, PushArgs{"wash", time.Minute}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(59 * time.Second)
		expect(t, jobs, "")
		time.Sleep(time.Second)
		expect(t, jobs, "wash")
	})
}

func TestAwaitInSmtest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := smtest.NewService(t, New, Push, Pop, Release)
		result := background(func() string {
			job, err := Pop.Await(t.Context(), s, struct{}{})
			return fmt.Sprint(job, err)
		})
		if _, err := Push.Call(t.Context(), s, PushArgs{"wash", time.Minute}); err != nil {
			t.Fatal(err)
		}
		expect(t, result, "")
		s.Advance(time.Minute)
		expect(t, result, "wash<nil>")

		wrong := declareTake().Waits(ErrEmpty, func(*queues, takeArgs) int { return 1 })
		_, err := wrong.Await(t.Context(), smtest.NewService(t, newQueues, wrong), takeArgs{})
		if err == nil || !strings.Contains(err.Error(), "given to Waits") {
			t.Errorf("got %v, want a report of the wrong function", err)
		}
	})
}

func TestMisuseIsRejected(t *testing.T) {
	available := func(*queues, takeArgs) int { return 0 }
	read := statemachine.Read("read", func(*queues, takeArgs) (int, error) { return 0, nil })
	for _, c := range []statemachine.On[*queues]{declareTake().Waits(nil, available), declareTake().Waits(ErrEmpty, nil),
		declareTake().Waits(statemachine.ParseError("no code"), available), read.Waits(ErrEmpty, available)} {
		if _, err := statemachine.NewMachine(newQueues, c); err == nil {
			t.Errorf("an invalid Waits of %s was accepted", c.Declaration().Name)
		}
	}

	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, service(), 1)
		if _, err := put.Await(t.Context(), c.caller, "q"); err == nil || !strings.Contains(err.Error(), "Waits") {
			t.Errorf("Await of a write without Waits returned %v", err)
		}
		for _, line := range []string{"await 1 put q", "await 1 none", "await 5m take q w", "await -1 take q w", "await nan take q w"} {
			if reply := c.redis(t.Context(), 0, line); !strings.HasPrefix(reply, "-ERR cannot await") {
				t.Errorf("%s: got %s", line, reply)
			}
		}
		if reply := c.redis(t.Context(), 0, "multi", "await 0 take q w"); !strings.HasPrefix(reply, "-ERR") {
			t.Errorf("AWAIT in a transaction: got %s", reply)
		}
	})
}

// BenchmarkPushToWorker compares the time from the start of a push until one of 100 waiting workers has the job
// with the time of one write. Both go through the Go client, to three nodes on loopback.
func BenchmarkPushToWorker(b *testing.B) {
	b.Run("equal arguments", func(b *testing.B) { benchmarkPushToWorker(b, 1) })
	b.Run("different arguments", func(b *testing.B) { benchmarkPushToWorker(b, 100) })
}

func benchmarkPushToWorker(b *testing.B, arguments int) {
	c := start(b, service(), 3)
	jobs := startWorkers(c, 100, arguments)
	var writes, deliveries []time.Duration
	for b.Loop() {
		c.put("other") // not measured, because the last worker is starting to wait again
		started := time.Now()
		c.put("other")
		writes = append(writes, time.Since(started))

		started = time.Now()
		c.put("q")
		<-jobs
		deliveries = append(deliveries, time.Since(started))
	}

	median := func(all []time.Duration) float64 {
		slices.Sort(all)
		return float64(all[len(all)/2]) / float64(time.Microsecond)
	}
	b.ReportMetric(median(writes), "write-µs")
	b.ReportMetric(median(deliveries), "push-to-worker-µs")
	b.ReportMetric(median(deliveries)/median(writes), "ratio")
}
