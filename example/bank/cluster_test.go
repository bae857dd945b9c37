package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"golang.org/x/sync/errgroup"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/example/bank/bank"
	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
)

var seed = flag.Uint64("bank.seed", 1, "seed that selects the nodes to kill")

func TestMain(m *testing.M) {
	proctest.RunMainIfChild(main)
	proctest.Main(m)
}

const (
	shards       = 24
	accounts     = 96 // of each kind
	workers      = 8
	initialCents = 1_000_000
)

// cluster is a bank of real processes. It has two kinds of accounts. Checking accounts take part in transfers. Savings accounts get
// only deposits and reads, so their histories are complete and can be checked for linearizability.
type cluster struct {
	*proctest.Cluster
	t        *testing.T
	operator *proctest.Operator
	client   *client.Client
	random   *rand.Rand
	started  time.Time
	calls    atomic.Int64

	mu        sync.Mutex
	checking  [accounts]int64 // the expected balances
	histories [accounts][]porcupine.Operation
	total     int64 // the sum of all deposits
}

func checking(i int) string { return fmt.Sprint("checking", i) }

func start(t *testing.T, config string, options client.Options) *cluster {
	c := &cluster{t: t, operator: proctest.NewOperator(t, "../../cmd/connect"), random: rand.New(rand.NewPCG(*seed, 0)), started: time.Now()}
	c.Cluster = proctest.New(t, proctest.Self(t), 3, fmt.Sprintf("%s[shards]\ncount = %d\n[snapshot]\nentries = 500\n", config, shards))
	c.StartAll()
	c.Ready()
	options.Addresses, options.Timeout = []string{c.Nodes[0].Client, c.Nodes[1].Client, c.Nodes[2].Client}, waittest.Max
	var err error
	if c.client, err = client.Open(options); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.client.Close() })
	for i := range accounts {
		if c.checking[i], err = bank.Deposit.Call(t.Context(), c.client, bank.DepositArgs{Account: checking(i), Cents: initialCents}); err != nil {
			t.Fatal(err)
		}
		c.total += initialCents
	}
	return c
}

func (c *cluster) transfer(ctx context.Context, id int64) error {
	from := rand.IntN(accounts)
	to, cents := (from+1+rand.IntN(accounts-1))%accounts, 1+rand.Uint32N(9)
	_, err := bank.Send.Call(ctx, c.client, bank.Transfer{ID: fmt.Sprint(id), From: checking(from), To: checking(to), Cents: cents})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.checking[from] -= int64(cents)
	c.checking[to] += int64(cents)
	return err
}

// save deposits into a savings account or reads it, and records the operation. The input of a read is 0.
func (c *cluster) save(ctx context.Context, i int, cents uint32) (err error) {
	account, op := fmt.Sprint("savings", i), porcupine.Operation{Input: int64(cents), Call: int64(time.Since(c.started))}
	if cents == 0 {
		op.Output, err = bank.Balance.Call(ctx, c.client, account)
	} else {
		op.Output, err = bank.Deposit.Call(ctx, c.client, bank.DepositArgs{Account: account, Cents: cents})
	}
	op.Return = int64(time.Since(c.started))
	c.mu.Lock()
	defer c.mu.Unlock()
	c.histories[i], c.total = append(c.histories[i], op), c.total+int64(cents)
	return err
}

var savingsModel = porcupine.Model{
	Init: func() any { return int64(0) },
	Step: func(balance, cents, response any) (bool, any) {
		next := balance.(int64) + cents.(int64)
		return response == next, next
	},
}

// underLoad runs a change and waits for the resulting shard moves, while workers call the bank. No call may fail.
func (c *cluster) underLoad(change func()) {
	c.whileCalling(func() {
		change()
		c.settle()
	})
	c.checkAccounts()
	c.checkReplicas()
}

// whileCalling runs a change while workers call the bank. No call may fail.
func (c *cluster) whileCalling(change func()) {
	var isDone atomic.Bool
	load, ctx := errgroup.WithContext(c.t.Context())
	for range workers {
		load.Go(func() (err error) {
			for err == nil && !isDone.Load() {
				if n := c.calls.Add(1); n%4 == 0 {
					err = c.transfer(ctx, n)
				} else {
					err = c.save(ctx, int(n/workers%accounts), rand.Uint32N(2)) // concurrent calls share an account
				}
			}
			return err
		})
	}
	change()
	isDone.Store(true)
	if err := load.Wait(); err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) settle() {
	c.operator.Run("status --settled --timeout", waittest.Max.String(), "--config", c.Config)
}

func (c *cluster) audit() (sum bank.Totals) {
	for totals, err := range bank.Audit.Each(c.t.Context(), c.client, struct{}{}) {
		if err != nil {
			c.t.Fatal(err)
		}
		sum.Cents, sum.Pending = sum.Cents+totals.Cents, sum.Pending+totals.Pending
	}
	return sum
}

func (c *cluster) checkAccounts() {
	c.Await("all transfers are complete", func() bool { return c.audit().Pending == 0 })
	if got := c.audit().Cents; got != c.total {
		c.t.Errorf("the bank has %d cents, want %d", got, c.total)
	}
	var longest int64
	for i := range accounts {
		if got, err := bank.Balance.Call(c.t.Context(), c.client, checking(i)); got != c.checking[i] {
			c.t.Errorf("%s has %d cents (%v), want %d", checking(i), got, err, c.checking[i])
		}
		if !porcupine.CheckOperations(savingsModel, c.histories[i]) {
			c.t.Errorf("the history of savings account %d is not linearizable", i)
		}
		for _, op := range c.histories[i] {
			longest = max(longest, op.Return-op.Call)
		}
	}
	c.t.Logf("%d calls so far; the longest deposit or read took %v", c.calls.Load(), time.Duration(longest))
}

// checkReplicas checks that each node runs exactly its share of the replicas, and has no snapshot of any other shard.
func (c *cluster) checkReplicas() {
	for _, n := range c.Nodes {
		// Force snapshots for the check below: on a slow machine, no shard may have reached the snapshot threshold.
		c.operator.Run("snapshot --all-groups", fmt.Sprint(n.ID), "--config", c.Config)
		runs := map[uint64]bool{}
		for _, g := range n.Report().Groups {
			runs[g.Group] = true
		}
		if got, want := len(runs)-1, 3*shards/len(c.Nodes); got != want {
			c.t.Errorf("node %d runs %d shards, want %d", n.ID, got, want)
		}
		snapshots := 0
		for _, group := range shard.Groups(shards) {
			files, _ := filepath.Glob(filepath.Join(n.Dir, "snap", fmt.Sprintf("%016x-*", group)))
			states, _ := filepath.Glob(filepath.Join(n.Dir, "state", fmt.Sprint(group), "*")) // replace snapshots with storage = "disk"
			files = append(files, states...)
			if snapshots += len(files); len(files) > 0 && !runs[group] {
				c.t.Errorf("node %d has stray snapshots: %v", n.ID, files)
			}
		}
		if snapshots == 0 {
			c.t.Errorf("found no snapshots of node %d", n.ID)
		}
	}
}

func (c *cluster) grow() {
	for _, n := range c.Add(3) {
		c.Start(n)
		c.operator.Run("member add", n.Admin, "--config", c.Config)
	}
}

// crash kills and restarts one of the given nodes.
func (c *cluster) crash(nodes []*proctest.Node) {
	n := nodes[c.random.IntN(len(nodes))]
	c.t.Logf("killing node %d", n.ID)
	c.Kill(n)
	c.Start(n)
	n.Await("the node is ready", func() bool { code, _ := n.Get("/readyz"); return code == 200 })
}

func TestGrowAndShrinkWithFaults(t *testing.T) {
	proctest.Long(t)
	c := start(t, proctest.FastRejoin, client.Options{})
	c.underLoad(func() {
		c.grow()
		for range 4 {
			c.crash(c.Nodes)
		}
		lost := c.Nodes[c.random.IntN(3)]
		c.Wipe(lost)
		c.Start(lost)
		c.Ready()
		c.crash(c.Nodes)
	})
	c.underLoad(func() {
		const remove = "member remove 4 5 6 --config"
		exitCode := make(chan int, 1)
		go func() {
			code, _ := c.operator.Try(remove, c.Config)
			exitCode <- code
		}()
		for range 4 {
			c.crash(c.Nodes[:3])
		}
		if code := <-exitCode; code != 0 {
			t.Fatalf("member remove: exit code %d", code)
		}
		c.Forget(c.Nodes[3:]...)
	})
}

// Moving shards must not fail any call. The client uses no sessions, so retries cannot hide a write with an unknown outcome.
func TestMovesCauseNoErrors(t *testing.T) {
	proctest.Long(t)
	c := start(t, "[raft]\nelection_ticks = 50\n", client.Options{AtMostOnce: true}) // a busy machine must not cause elections
	c.underLoad(c.grow)
	c.whileCalling(func() { c.operator.Run("member remove 4 5 6 --config", c.Config) })
	// Forget kills the nodes, which makes the outcome of a write to them unknown. So it runs without load.
	c.Forget(c.Nodes[3:]...)
	c.settle()
	c.checkAccounts()
	c.checkReplicas()
}
