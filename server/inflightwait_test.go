package server_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// The result of an effect keeps its place in the queue, so a read that queues after it sees it.
func TestEffectResultIsExemptFromInflightWait(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		effect := statemachine.Effect("deliver", func(c *courier) *statemachine.Outbox[string] { return &c.Parcels },
			func(c *courier, _ statemachine.Meta, parcel string, _ int, _ error) {
				c.Results = append(c.Results, parcel)
			}).Bind(func(context.Context, statemachine.Caller, string, string) (int, error) {
			time.Sleep(2 * time.Second)
			return 0, nil
		})
		slow := statemachine.Write("slow", func(*courier, statemachine.Meta, int) (int, error) {
			time.Sleep(3 * time.Second)
			return 0, nil
		})
		s, cfg := open(t, func() server.Service {
			return server.Typed(func() *courier { return new(courier) }, courierSend, courierResults, slow, effect)
		}, "[limits]\ninflight_commands = 1\ninflight_wait = \"10ms\"\n")
		waitReady(t, cfg)

		sendParcels(t, s, "first")
		time.Sleep(time.Second)
		go slow.Call(t.Context(), s, 0)
		time.Sleep(2 * time.Second)

		if _, err := courierSend.Call(t.Context(), s, []string{"second"}); !errors.Is(err, node.ErrOverloaded) {
			t.Errorf("write in the full group: %v, want ErrOverloaded", err)
		}
		if results, err := courierResults.Call(t.Context(), s, struct{}{}); len(results) != 1 {
			t.Errorf("results = %q, %v; want one", results, err)
		}
	})
}

// A leader change interrupts a keyed write. Its retry finds the node full, and must queue to resolve the unknown outcome.
func TestRetryOfKeyedWriteIsExemptFromInflightWait(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		touch := statemachine.Write("touch", func(*int, statemachine.Meta, struct{}) (int, error) { return 0, nil })
		slow := statemachine.Read("slow", func(*int, struct{}) (int, error) {
			time.Sleep(time.Second)
			return 0, nil
		})
		addresses := []string{nettest.Address(t), nettest.Address(t), nettest.Address(t)}
		c := servertest.Start(t, server.Typed(func() *int { return new(int) }, touch, slow), 3, func(c *config.Config) {
			c.Limits.InflightCommands, c.Limits.InflightWait = 1, 10*time.Millisecond
			for i := range c.Members {
				c.Members[i].HTTP = addresses[i]
			}
		})
		time.Sleep(2 * time.Second)

		leader := c.Servers[0].Node().Group(1).Leader()
		follower := leader % 3 // an index
		web := http.Client{Transport: &http.Transport{DialContext: nettest.Dialer(t).DialContext, DisableKeepAlives: true}}
		post := func(key string) {
			request, _ := http.NewRequest(http.MethodPost, "http://"+addresses[follower]+"/touch", strings.NewReader("{}"))
			request.Header.Set("Idempotency-Key", key)
			response, err := web.Do(request)
			if err != nil {
				t.Fatal(err)
			}
			defer response.Body.Close()
			if response.StatusCode != http.StatusOK {
				t.Errorf("write %q: status %s, want 200", key, response.Status)
			}
		}
		post("first")
		time.Sleep(time.Second)

		nettest.Network(t).Drop(func(p memnet.Packet) bool { return p.Involves(leader) })
		time.AfterFunc(50*time.Millisecond, func() { _, _ = slow.Call(t.Context(), c.Servers[follower], struct{}{}) })
		post("interrupted")
	})
}
