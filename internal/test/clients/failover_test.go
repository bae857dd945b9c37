package clients

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/relay"
	"github.com/connectraft/connect/internal/test/resptest"
	"github.com/connectraft/connect/internal/test/waittest"
)

// Client tasks. In each, the client increments a key and ignores errors.
const (
	forever          = "forever"
	once             = "once"
	onceWithoutRetry = "once without retry" // retries are disabled as in docs/redis.md
)

const clusterModeConfig = "[redis]\ncluster = true\n"

// mode is a way to give several addresses to a library, from docs/redis.md or the comment of package redis.
type mode struct {
	name          string
	needsCluster  bool   // requires clusterModeConfig
	program       string // interpreter for several.js or several.py; if empty, see newGoClient
	retries       bool   // retries an INCR whose reply was lost
	alwaysRetries bool   // retries cannot be disabled
	noFailover    bool   // the tested release cannot fail over, with any server
}

var modes = []mode{
	{name: "go-redis Addrs", retries: true},
	{name: "go-redis MasterName", retries: true},
	{name: "rueidis InitAddress", needsCluster: true},
	{name: "rueidis PreferClusterShards"},
	{name: "rueidis MasterSet"},
	{name: "ioredis Cluster", program: "node", retries: true},
	{name: "ioredis sentinels", program: "node", retries: true},
	{name: "node-redis createCluster", program: "node"},
	{name: "node-redis createSentinel", program: "node", retries: true},
	{name: "redis-py Sentinel", program: python},
	{name: "redis-py RedisCluster", program: python, needsCluster: true, retries: true, alwaysRetries: true, noFailover: true},
}

// forEachConfig calls test for a cluster without clusterModeConfig and for one with it, with the modes that apply to each.
func forEachConfig(t *testing.T, test func(t *testing.T, configuration string, modes []mode)) {
	isInstalled := map[string]bool{"": true,
		"node": command(t, "node", "-e", "require('ioredis'), require('redis')").Run() == nil,
		python: command(t, python, "-c", "import redis").Run() == nil}
	for name, configuration := range map[string]string{"default": "", "cluster": clusterModeConfig} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, configuration, slices.DeleteFunc(slices.Clone(modes), func(m mode) bool {
				if !isInstalled[m.program] {
					t.Logf("skipped: %s is not installed", m.name)
				}
				return !isInstalled[m.program] || m.needsCluster != (configuration == clusterModeConfig)
			}))
		})
	}
}

// run runs a task until it completes or ctx is done.
func (m mode) run(ctx context.Context, t *testing.T, task, key string, addresses ...string) {
	if m.program != "" {
		script := map[string]string{"node": "several.js", python: "several.py"}[m.program]
		c := exec.CommandContext(ctx, m.program, append([]string{"internal/test/clients/" + script, m.name, task, key}, addresses...)...)
		if out, err := c.CombinedOutput(); err != nil && ctx.Err() == nil {
			t.Errorf("%s: %v\n%s", m.name, err, out)
		}
		return
	}
	increment, closeClient, err := m.newGoClient(task, addresses)
	if err != nil {
		t.Errorf("%s: %v", m.name, err)
		return
	}
	defer closeClient()
	for increment(ctx, key); task == forever && ctx.Err() == nil; increment(ctx, key) {
		<-time.After(20 * time.Millisecond) // leaves CPU time for the nodes
	}
}

func (m mode) newGoClient(task string, addresses []string) (increment func(context.Context, string), closeClient func(), err error) {
	if strings.HasPrefix(m.name, "go-redis") {
		o := &redis.UniversalOptions{Addrs: slices.Clone(addresses), IsClusterMode: m.name == "go-redis Addrs" && len(addresses) == 1}
		if m.name == "go-redis MasterName" {
			o.MasterName = "mymaster"
		}
		if task == onceWithoutRetry {
			o.MaxRetries, o.MaxRedirects = -1, -1
		}
		db := redis.NewUniversalClient(o)
		return func(ctx context.Context, key string) { db.Incr(ctx, key) }, func() { _ = db.Close() }, nil
	}
	o := withLongRueidisTimeouts(rueidis.ClientOption{InitAddress: slices.Clone(addresses)})
	if o.ClusterOption.PreferClusterShards = m.name == "rueidis PreferClusterShards"; m.name == "rueidis MasterSet" {
		o.Sentinel.MasterSet = "mymaster"
	}
	db, err := rueidis.NewClient(o)
	if err != nil {
		return nil, nil, err
	}
	return func(ctx context.Context, key string) { db.Do(ctx, db.B().Incr().Key(key).Build()) }, db.Close, nil
}

// valueOf returns a counter, or 0 if the node is unavailable.
func valueOf(n *proctest.Node, key string) (value int64) {
	c, err := resptest.Dial(n.Client)
	if err != nil {
		return 0
	}
	defer c.Close()
	reply, _ := c.Do("INCRBY "+key+" 0", waittest.Timeout)
	_, _ = fmt.Sscanf(reply, ":%d", &value)
	return value
}

// TestClientFailover kills every node in turn, so each client loses its node at some point. All clients must fail over
// before that node restarts.
func TestClientFailover(t *testing.T) {
	t.Parallel()
	forEachConfig(t, func(t *testing.T, configuration string, modes []mode) {
		modes = slices.DeleteFunc(modes, func(m mode) bool { return m.noFailover })
		c := proctest.New(t, proctest.Build(t, "./example/kv"), 3, configuration)
		c.StartAll()
		c.Ready()
		leader := c.AwaitLeader()
		victims := []*proctest.Node{c.Nodes[leader.ID%3], leader, c.Nodes[(leader.ID+1)%3]}
		ctx, stop := context.WithCancel(t.Context())
		var clients sync.WaitGroup
		defer clients.Wait()
		defer stop()
		for i, m := range modes {
			clients.Go(func() {
				m.run(ctx, t, forever, fmt.Sprint("n", i), victims[0].Client, victims[1].Client, victims[2].Client)
			})
		}
		awaitAll := func(n *proctest.Node, when string) {
			for i, m := range modes {
				started, before := time.Now(), int64(0)
				proctest.Within(t, waittest.Timeout, m.name+" makes progress "+when, func() bool {
					value := valueOf(n, fmt.Sprint("n", i))
					if before == 0 {
						before = value
					}
					return value > before+1 // the dead node may have forwarded one increment
				})
				t.Logf("%s %s: %v", m.name, when, time.Since(started).Round(time.Millisecond))
			}
		}
		awaitAll(leader, "before any failure")
		for i, victim := range victims {
			c.Kill(victim)
			awaitAll(victims[(i+1)%3], fmt.Sprintf("without node %d", victim.ID))
			c.Start(victim)
			c.Ready()
		}
	})
}

// TestLostReply closes the connection when a node has applied an INCR, as if it had been killed just then. The clients reach the node
// through a relay, as they do with NAT.
func TestLostReply(t *testing.T) {
	t.Parallel()
	forEachConfig(t, func(t *testing.T, configuration string, modes []mode) {
		inner := nettest.Address(t)
		c := proctest.New(t, proctest.Build(t, "./example/kv"), 1,
			fmt.Sprintf("listen_client = %q\n[limits]\n%s", inner, configuration)) // appended to the member's TOML table
		n := c.Nodes[0]
		dropNextReply := startRelay(t, n.Client, inner)
		c.StartAll()
		c.Ready()
		for i, m := range modes {
			tasks := map[string]int64{once: 1}
			if m.retries {
				tasks[once] = 2
			}
			if m.retries && !m.alwaysRetries {
				tasks[onceWithoutRetry] = 1
			}
			for task, want := range tasks {
				key := fmt.Sprint("n", i, "-", want)
				dropNextReply.Store(true)
				ctx, cancel := context.WithTimeout(t.Context(), waittest.Timeout)
				m.run(ctx, t, task, key, n.Client)
				if got := valueOf(n, key); got != want || dropNextReply.Load() || ctx.Err() != nil {
					t.Errorf("%s, %s: counter = %d, want %d; %v", m.name, task, got, want, ctx.Err())
				}
				cancel()
			}
		}
	})
}

// startRelay forwards connections. While dropNextReply is set, it drops the next ":1" reply, closes that connection, and
// clears dropNextReply.
func startRelay(t *testing.T, from, to string) (dropNextReply *atomic.Bool) {
	dropNextReply = new(atomic.Bool)
	replies := func(_ context.Context, client io.Writer, node io.Reader) {
		for b := make([]byte, 64<<10); ; {
			n, err := node.Read(b)
			if err != nil || bytes.Equal(b[:n], []byte(":1\r\n")) && dropNextReply.Swap(false) {
				return
			}
			_, _ = client.Write(b[:n]) // if the client has disconnected, the other direction ends the connection
		}
	}
	t.Cleanup(relay.Start(nettest.ListenAt(t, from), relay.To(nil, to, relay.Copy, replies)).Close)
	return dropNextReply
}

// TestSingleAddressDisablesClusterMode checks that rueidis, which queries every server for slots, does not enter cluster mode under any
// host name.
func TestSingleAddressDisablesClusterMode(t *testing.T) {
	t.Parallel()
	c := proctest.New(t, proctest.Build(t, "./example/kv"), 1, "")
	c.StartAll()
	c.Ready()
	for _, o := range []rueidis.ClientOption{{}, {ClientSetInfo: []string{"mine", "1"}}, {ClientSetInfo: rueidis.DisableClientSetInfo},
		{ClientSetInfo: rueidis.DisableClientSetInfo, AlwaysRESP2: true, DisableCache: true}} {
		o.InitAddress = []string{c.Nodes[0].Client}
		db, err := rueidis.NewClient(withLongRueidisTimeouts(o))
		if err != nil {
			t.Fatal(err)
		}
		want(t, int64(0))(db.Do(t.Context(), db.B().Exists().Key("a", "b").Build()).AsInt64()) // in cluster mode this panics
		db.Close()
	}
}
