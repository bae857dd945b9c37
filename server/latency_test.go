package server_test

import (
	"slices"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// A follower forwards two writes to a leader that has just become unreachable. The write with an idempotency key succeeds, and the other
// fails promptly with UNKNOWN.
func TestHTTPWritesInFlightDuringALeaderChange(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		configs := threeConfigs(t)
		var servers []*server.Server
		for i, cfg := range configs {
			cfg.Members[i].HTTP = nettest.Address(t)
			dialer := nettest.Network(t).Host(cfg.Node.ID, cfg.Self().Peer)
			servers = append(servers, serveWith(t, cfg, keyedService(), server.Options{Dialer: dialer}))
		}
		for _, s := range servers {
			awaitReady(t, s)
		}
		time.Sleep(5 * time.Second)
		leader := servers[0].Node().Group(1).Leader()
		follower := newWebUser(t, servers[leader%3], nil)
		follower.postKeyed("/pay", "first", `{"amount":1}`).expect(200, "1")

		nettest.Network(t).Drop(func(p memnet.Packet) bool { return p.Involves(leader) })
		start := time.Now()
		unkeyed := follower.start("POST", "/pay", `{"amount":100}`)
		follower.postKeyed("/pay", "second", `{"amount":1}`).expect(200, "2")
		unkeyed().expect(504, "UNKNOWN")
		if took := time.Since(start); took > time.Second {
			t.Errorf("responses took %v, want at most 1s", took)
		}
	})
}

func TestFeedEventNeedsNoRoundTripAfterItsWrite(t *testing.T) {
	t.Parallel()
	const oneWay = 20 * time.Millisecond
	nettest.Virtual(t, func(t *testing.T) {
		configs := threeConfigs(t)
		nettest.Network(t).PeerLatency = oneWay
		var servers []*server.Server
		for _, cfg := range configs {
			dialer := nettest.Network(t).Host(cfg.Node.ID, cfg.Self().Peer)
			servers = append(servers, serveWith(t, cfg, newsService(), server.Options{Dialer: dialer}))
		}
		for _, s := range servers {
			awaitReady(t, s)
		}
		time.Sleep(5 * time.Second)
		leader := int(servers[0].Node().Group(1).Leader()) - 1
		c := openClientWith(t, client.Options{Addresses: clientAddresses(configs, leader), Dialer: nettest.Dialer(t)})
		var delays []time.Duration
		var written time.Time
		for _, err := range newsFeed.Pages(t.Context(), c, statemachine.FeedArgs{}) {
			if err != nil {
				t.Fatal(err)
			}
			if !written.IsZero() {
				if delays = append(delays, time.Since(written)); len(delays) == 5 {
					break
				}
			}
			time.Sleep(time.Second)
			mustPost(t, c, article{Text: "news"})
			written = time.Now()
		}
		if slices.Max(delays) >= oneWay {
			t.Errorf("event delays = %v, want less than the one-way latency", delays)
		}
	})
}
