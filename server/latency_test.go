package server_test

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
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
		var failed atomic.Int64 // index of the failed node, plus one
		var servers []*server.Server
		for i, cfg := range configs {
			cfg.Members[i].HTTP = nettest.Address(t)
			dialer := lossyDialer{network: nettest.Dialer(t), isLost: func(address string) bool {
				f := int(failed.Load()) - 1
				return f >= 0 && (f == i || address == configs[f].Self().Peer)
			}}
			servers = append(servers, serveWith(t, cfg, keyedService(), server.Options{Dialer: dialer}))
		}
		for _, s := range servers {
			awaitReady(t, s)
		}
		time.Sleep(5 * time.Second)
		leader := servers[0].Node().Group(1).Leader()
		follower := newWebUser(t, servers[leader%3], nil)
		follower.postKeyed("/pay", "first", `{"amount":1}`).expect(200, "1")

		failed.Store(int64(leader))
		start := time.Now()
		unkeyed := follower.start("POST", "/pay", `{"amount":100}`)
		follower.postKeyed("/pay", "second", `{"amount":1}`).expect(200, "2")
		unkeyed().expect(504, "UNKNOWN")
		if took := time.Since(start); took > time.Second {
			t.Errorf("responses took %v, want at most 1s", took)
		}
	})
}

// slowDialer makes connections whose writes take a fixed time.
type slowDialer struct {
	server.Dialer
	delay time.Duration
}

type slowWriteConn struct {
	net.Conn
	delay time.Duration
}

func (d slowDialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := d.Dialer.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return slowWriteConn{conn, d.delay}, nil
}

func (c slowWriteConn) Write(b []byte) (int, error) {
	time.Sleep(c.delay)
	return c.Conn.Write(b)
}

func TestFeedEventNeedsNoRoundTripAfterItsWrite(t *testing.T) {
	t.Parallel()
	const oneWay = 20 * time.Millisecond
	nettest.Virtual(t, func(t *testing.T) {
		configs := threeConfigs(t)
		var servers []*server.Server
		for _, cfg := range configs {
			servers = append(servers, serveWith(t, cfg, newsService(), server.Options{Dialer: slowDialer{nettest.Dialer(t), oneWay}}))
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
