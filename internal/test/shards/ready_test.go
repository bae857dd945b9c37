package shards

import (
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// adminCall sends a request to a node's admin port, and returns the status and the body of the response.
func (c *cluster) adminCall(i int, method, path, body string) (int, string) {
	c.t.Helper()
	request, _ := http.NewRequest(method, "http://"+c.Members[i].Admin+path, strings.NewReader(body))
	request.Header.Set("Content-Type", "application/json")
	response, err := c.httpClient.Do(request)
	if err != nil {
		c.t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		c.t.Fatal(err)
	}
	return response.StatusCode, string(text)
}

// wantReady lets elections and gossip finish, and then checks how many nodes pass a probe.
func (c *cluster) wantReady(path string, want int) {
	c.t.Helper()
	time.Sleep(30 * time.Second) // virtual time
	var reasons []string
	for i := range c.Servers {
		if code, body := c.adminCall(i, "GET", path, ""); code != http.StatusOK {
			reasons = append(reasons, body)
		}
	}
	if got := len(c.Servers) - len(reasons); got != want {
		c.t.Fatalf("%s: %d nodes are ready, want %d: %q", path, got, want, reasons)
	}
}

func TestFaultOnAllReplicasKeepsNodesReady(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	for _, fault := range []string{"panic", "hang"} {
		t.Run(fault, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				release := make(chan struct{})
				defer close(release)
				write := statemachine.Write("write", func(*counters, statemachine.Meta, string) (int, error) {
					if fault == "panic" {
						panic("injected")
					}
					<-release
					return 0, nil
				}).Key()
				c := start(t, server.Typed(newCounters, increment, write), 3, 2, driftTicks)
				c.incrementEachShard(1)
				key := c.keyOf(2)
				go write.Call(t.Context(), c.Servers[0], key)
				c.wantReady("/readyz", 3)
				c.wantReady("/readyz?group=2", 0)
				incrementWhenReady(t, c.Servers[0], c.keyOf(3), 2)
				if fault == "panic" { // the replay panics again
					c.Kill(1)
					c.Restart(1)
					c.wantReady("/readyz", 3)
				}
			})
		})
	}
}

// Each node in turn loses its replica of a different shard, while every shard stays available.
func TestFailedReplicaMakesNodeUnreadyWhileAnotherIsHealthy(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		var faulty atomic.Pointer[counters]
		mark := statemachine.Read("mark", func(s *counters, _ string) (int, error) {
			faulty.Store(s)
			return 0, nil
		}).Key()
		write := statemachine.Write("write", func(s *counters, _ statemachine.Meta, _ string) (int, error) {
			if s == faulty.Load() {
				panic("injected")
			}
			return 0, nil
		}).Key()
		c := start(t, server.Typed(newCounters, mark, write), 3, 3, driftTicks)
		for i, want := range []int{2, 1, 3} {
			group := uint64(2 + i)
			c.await("the local replica", func() bool { return private.Of(private.Of(c.Servers[i].Node()).ClientGroup(group)).Replica() != nil })
			if _, err := mark.Call(t.Context(), c.Servers[i], c.keyOf(group)); err != nil {
				t.Fatal(err)
			}
			c.await("the failure", func() bool {
				_, _ = write.Call(t.Context(), c.Servers[i], c.keyOf(group)) // fails if the faulty replica is the leader
				return c.Servers[i].Node().Group(group).Status().Failed != ""
			})
			c.wantReady("/readyz", want)
		}
	})
}
