package shards

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

var (
	fatalRead = statemachine.Read("fatal", func(*counters, string) (int, error) {
		return 0, statemachine.Fatal(errors.New("on purpose"))
	}).Key()
	largeRead      = statemachine.Read("large", func(_ *counters, n int) ([]byte, error) { return make([]byte, n), nil }).Key()
	largeReadOfAll = statemachine.Read("all", func(*counters, struct{}) ([]byte, error) { return make([]byte, 16<<20), nil }).AllShards()
)

// driftTicks gives each node a slightly different tick. In virtual time the nodes otherwise tick at the same instant, which causes
// split votes. A second election can outlast the time limit of a watch, which then correctly reports ErrUnconfirmed.
func driftTicks(cfg *config.Config) {
	cfg.Raft.Tick += time.Duration(cfg.Node.ID) * 100 * time.Microsecond
}

func TestFatalReadStopsOneReplica(t *testing.T) {
	proctest.Long(t)
	for _, name := range []string{"local read", "forwarded read", "client read", "local watch", "forwarded watch"} {
		t.Run(name, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				c := startForwarding(t, driftTicks)
				via := c.outsider
				if strings.HasPrefix(name, "local") {
					via = int(c.dispatcher().Leader() - 1)
				}
				bystander := c.watch(t.Context(), c.Servers[via], "k")
				var err error
				switch name {
				case "client read":
					_, err = fatalRead.Call(t.Context(), c.Client(nettest.Dialer(t)), "k")
				case "local read", "forwarded read":
					_, err = fatalRead.Call(t.Context(), c.Servers[via], "k")
				default:
					_, err = c.firstWatchResult(fatalRead, via, "k")
				}
				if err == nil || !strings.Contains(err.Error(), "on purpose") {
					t.Fatalf("got %v, want the error of the fatal read", err)
				}
				time.Sleep(5 * time.Second) // a retry would reach the next leader in this time
				if _, err := increment.Call(t.Context(), c.Servers[via], "k"); err != nil {
					t.Fatal(err)
				}
				c.await("the other watch", func() bool { return bystander.Load() == 1 })
			})
		})
	}
}

func TestLargeForwardedReads(t *testing.T) {
	proctest.Long(t)
	nettest.Virtual(t, func(t *testing.T) {
		c := startForwarding(t)
		var readers sync.WaitGroup
		for range 200 {
			readers.Go(func() {
				if _, err := largeRead.Call(t.Context(), c.Servers[c.outsider], 1<<20); err != nil {
					t.Error(err)
				}
			})
		}
		readers.Wait()
		_, err := largeRead.Call(t.Context(), c.Servers[c.outsider], 64<<20)
		if node.OutcomeOf(err) != node.NotApplied || node.AdviceOf(err).Ask != node.RetryNowhere {
			t.Errorf("response larger than a frame: got %v, want NotApplied and RetryNowhere", err)
		}
	})
}

func TestUnreadResponsesOnLeaderDoNotBlockForwardedReads(t *testing.T) {
	proctest.Long(t)
	nettest.Virtual(t, func(t *testing.T) {
		c := startForwarding(t)
		unread, err := c.httpClient.Post("http://"+c.httpAddress[int(c.dispatcher().Leader()-1)]+"/large", "application/json",
			strings.NewReader("67108864")) // the whole budget
		if err != nil || unread.StatusCode != http.StatusOK {
			t.Fatal(unread, err)
		}
		defer unread.Body.Close()
		started := time.Now()
		if _, err := largeRead.Call(t.Context(), c.Servers[c.outsider], 1<<20); err != nil || time.Since(started) > time.Second {
			t.Errorf("forwarded read = %v after %v, want success within 1s", err, time.Since(started))
		}
	})
}

func TestOversizedAllShardsReadFailsFast(t *testing.T) {
	proctest.Long(t)
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, server.Typed(newCounters, increment, largeReadOfAll), 3, 5)
		for _, id := range shard.Groups(c.count) {
			c.await("a leader", func() bool { return private.Of(c.Servers[0].Node()).ClientGroup(id).CatchUp(t.Context()) == nil })
		}
		started := time.Now()
		response, err := c.httpClient.Get("http://" + c.httpAddress[0] + "/all")
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		body, _ := io.ReadAll(response.Body)
		took := time.Since(started)
		if response.StatusCode != http.StatusBadRequest || !strings.Contains(string(body), "Connect-Group") || took > time.Second {
			t.Errorf("got %s after %v: %.200s; want a 400 that mentions Connect-Group within 1s", response.Status, took, body)
		}
	})
}

func TestRenewedSubscriptionIsNotAConfirmation(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := startForwarding(t)
		leader, started := int(c.dispatcher().Leader()-1), time.Now()
		var renewal sync.WaitGroup
		defer renewal.Wait()
		for _, err := range get.Watch(t.Context(), c.Servers[c.outsider], "k") {
			if err != nil {
				if took := time.Since(started); !errors.Is(err, statemachine.ErrUnconfirmed) || took > 3300*time.Millisecond {
					t.Errorf("got %v after %v, want ErrUnconfirmed after three election timeouts", err, took)
				}
				return
			}
			for i := range c.Servers {
				if i != leader && i != c.outsider {
					c.Kill(i)
				}
			}
			time.Sleep(600 * time.Millisecond)
			renewal.Go(func() { _, _ = c.firstWatchResult(get, c.outsider, "k") })
		}
	})
}
