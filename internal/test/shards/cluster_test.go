package shards

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/test/disktest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

func TestMain(m *testing.M) {
	disktest.PreferMemory()
	proctest.Main(m)
}

// counters is the state of the service that most tests use.
type counters struct {
	Values statemachine.Map[string, int]
}

func newCounters() *counters { return new(counters) }

func (s *counters) Retain(owns func(string) bool) {
	s.Values.DeleteFunc(func(key string, _ int) bool { return !owns(key) })
}

var (
	increment = statemachine.Write("increment", func(s *counters, _ statemachine.Meta, key string) (int, error) {
		s.Values.Set(key, s.Values.At(key)+1)
		return s.Values.At(key), nil
	}).Key()
	get  = statemachine.Read("get", func(s *counters, key string) (int, error) { return s.Values.At(key), nil }).Key()
	size = statemachine.Read("size", func(s *counters, _ struct{}) (int, error) { return s.Values.Len(), nil }).AllShards()
)

func counterService() server.Service { return server.Typed(newCounters, increment, get, size) }

// cluster is a sharded cluster. Its methods identify a node by its index in Servers, which is its member ID minus one.
type cluster struct {
	*servertest.Cluster
	storage   string
	t         *testing.T
	count     int
	service   server.Service
	configure []func(*config.Config)
	// httpAddress maps a node to its HTTP port, and httpClient reaches these ports and the admin ports.
	httpAddress map[int]string
	httpClient  *http.Client
}

// start starts a cluster with count shards of three replicas, inside of nettest.Virtual.
func start(t *testing.T, service server.Service, nodes, count int, configure ...func(*config.Config)) *cluster {
	t.Helper()
	c := &cluster{t: t, count: count, service: service, httpAddress: map[int]string{}}
	c.httpClient = &http.Client{Transport: &http.Transport{DialContext: nettest.Dialer(t).DialContext, DisableKeepAlives: true}}
	c.configure = append([]func(*config.Config){func(cfg *config.Config) {
		cfg.Shards.Count, cfg.Shards.Replicas, cfg.Shards.DeadAfter = count, 3, 30*time.Second
		i := int(cfg.Node.ID - 1)
		c.httpAddress[i] = nettest.Address(t)
		cfg.Members[i].HTTP = c.httpAddress[i]
	}}, configure...)
	c.configure = append(c.configure, func(cfg *config.Config) { c.storage = cfg.State.Storage })
	c.Cluster = servertest.Start(t, service, nodes, c.configure...)

	// A node is ready before the first election of its shards. If that takes two election timeouts, a watch yields ErrUnconfirmed.
	for _, s := range c.Servers {
		for i := range uint64(count) {
			g := private.Of(s.Node()).ClientGroup(shard.FirstGroup + i)
			c.await("the first leader of each shard", func() bool { return g.Leader() != 0 })
		}
	}
	return c
}

// Restart starts a node that is down.
func (c *cluster) Restart(i int) { c.RestartWith(i, c.service, c.configure...) }

// join starts a new node, and adds it to group 1 through the node via.
func (c *cluster) join(via int) int {
	c.t.Helper()
	i := c.Add(true)
	c.Restart(i)
	m := c.Members[i]
	change := node.Change{Add: []node.Member{{ID: m.ID, Address: m.Peer, Client: m.Client, Admin: m.Admin}}}
	if _, err := c.Servers[via].Node().Group(1).ChangeMembership(c.t.Context(), change, nil); err != nil {
		c.t.Fatal(err)
	}
	return i
}

// keyOf returns a key that belongs to a shard.
func (c *cluster) keyOf(group uint64) string {
	for i := 0; ; i++ {
		if key := fmt.Sprint("key", i); shard.Group(shard.Slot(key), c.count) == group {
			return key
		}
	}
}

// await waits for up to five minutes of virtual time until done returns true.
func (c *cluster) await(what string, done func() bool) {
	c.t.Helper()
	for deadline := time.Now().Add(5 * time.Minute); !done(); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			c.t.Fatalf("timed out waiting for %s", what)
		}
	}
}
