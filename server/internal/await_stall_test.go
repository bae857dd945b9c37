package internal_test

import (
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/internal/test/nettest"
)

// stallCost is how long a stalled process may delay the other waiters.
const stallCost = 1300 * time.Millisecond

func TestFrozenProcessDelaysOthersOnce(t *testing.T) {
	for _, offset := range []int{0, 1} { // on the leader, and on a follower
		nettest.Virtual(t, func(t *testing.T) {
			c := start(t, service(), 3)
			node := (c.leader() + offset) % 3
			process := &freezer{Dialer: nettest.Dialer(t), resumed: make(chan struct{})}
			resume := sync.OnceFunc(func() { close(process.resumed) })
			defer resume()
			var frozen []<-chan string
			for range 3 {
				worker, err := client.Open(client.Options{Addresses: []string{c.Members[node].Client}, Dialer: process})
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = worker.Close() })
				for range 5 {
					frozen = append(frozen, background(func() string { return await(t.Context(), worker, "q") }))
				}
			}
			first, second := waiters[0].start(t.Context(), c, node), waiters[0].start(t.Context(), c, node)

			process.isFrozen.Store(true)
			c.put("q")
			time.Sleep(stallCost)
			expect(t, first, "job 1")
			c.put("q")
			expect(t, second, "job 2")

			resume()
			for range frozen {
				c.put("q")
			}
			time.Sleep(5 * time.Second)
			for _, result := range frozen {
				expect(t, result, "job ")
			}
		})
	}
}

func TestSilentFollowerDelaysOthersOnce(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, service(), 3)
		leader := c.leader()
		follower := (leader + 1) % 3
		for range 5 {
			waiters[1].start(t.Context(), c, follower)
		}
		healthy := waiters[1].start(t.Context(), c, leader)

		nettest.Network(t).Drop(func(p memnet.Packet) bool { return p.Involves(uint64(follower + 1)) })
		if _, err := put.Call(t.Context(), c.Servers[leader], "q"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(stallCost)
		expect(t, healthy, "job 1")
	})
}

// A client that keeps receiving sends no probes.
func TestWaiterOfBusyConnectionKeepsItsPosition(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, service(), 1)
		worker := c.clientOf(0, "")
		go func() {
			for range countMiss.Watch(t.Context(), worker, "busy") {
			}
		}()
		first := background(func() string { return await(t.Context(), worker, "q") })
		waiters[1].start(t.Context(), c, 0)
		for range 60 {
			_, _ = take.Call(t.Context(), c.caller, takeArgs{Queue: "busy"}) // counts a miss
			time.Sleep(50 * time.Millisecond)
		}

		c.put("q")
		expect(t, first, "job 1")
	})
}
