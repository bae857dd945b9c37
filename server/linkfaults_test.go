package server_test

import (
	"context"
	"encoding/json"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// clusterVerdict returns the verdict of plain status, as the first member reports it.
func clusterVerdict(t *testing.T, c *servertest.Cluster) string {
	t.Helper()
	web := http.Client{Transport: &http.Transport{DialContext: nettest.Dialer(t).DialContext, DisableKeepAlives: true}}
	response, err := web.Get("http://" + c.Members[0].Admin + "/v1/cluster")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()

	var view overview.Cluster
	if err := json.NewDecoder(response.Body).Decode(&view); err != nil {
		t.Fatal(err)
	}
	return view.Verdict
}

func TestStatusFailsWhileLeadersStepDownInTurn(t *testing.T) {
	fulltest.Only(t)
	nettest.Virtual(t, func(t *testing.T) {
		c := servertest.Start(t, server.Typed(func() *byteCount { return new(byteCount) }, countBytes), 3)
		network, remote := nettest.Network(t), c.Client(nettest.Dialer(t))
		for _, m := range c.Members {
			network.Host(memnet.ClientHost, m.Admin)
		}
		time.Sleep(5 * time.Second)
		network.Drop(func(p memnet.Packet) bool { return p.IsPeer() && p.IsLarge() })
		defer network.Drop(nil)

		ctx, cancel := context.WithCancel(t.Context())
		var writer sync.WaitGroup
		defer writer.Wait()
		defer cancel()
		writer.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
				_, _ = countBytes.Call(ctx, remote, make([]byte, 3000))
			}
		})

		time.Sleep(5 * time.Second)
		for poll := range 40 {
			if clusterVerdict(t, c) == "" {
				t.Fatalf("poll %d found a healthy cluster", poll)
			}
			time.Sleep(1100 * time.Millisecond)
		}

		cancel()
		network.Drop(nil)
		time.Sleep(21 * time.Second)
		if verdict := clusterVerdict(t, c); verdict != "" {
			t.Errorf("the verdict after the repair is %q, want none", verdict)
		}
	})
}

func TestPauseOfAShardLeaderDoesNotSlowAnotherFailover(t *testing.T) {
	fulltest.Only(t)
	touch := statemachine.Write("touch", func(*byteCount, statemachine.Meta, string) (int, error) { return 0, nil }).Key()
	nettest.Virtual(t, func(t *testing.T) {
		service := server.Typed(func() *byteCount { return new(byteCount) }, touch)
		c := servertest.Start(t, service, 3, func(c *config.Config) { c.Shards.Count = 6 })
		network := nettest.Network(t)
		defer network.Drop(nil)
		time.Sleep(10 * time.Second) // every node leads shards by then

		leader := c.Servers[0].Node().Group(1).Leader()
		network.Drop(func(p memnet.Packet) bool { return p.Involves(leader%3 + 1) })
		time.Sleep(500 * time.Millisecond)
		network.Drop(nil)
		time.Sleep(10 * time.Second)
		if !c.Servers[leader-1].IsLeader() {
			t.Fatalf("member %d has lost the leadership after another member's pause", leader)
		}

		network.Drop(func(p memnet.Packet) bool { return p.Involves(leader) })
		time.Sleep(700 * time.Millisecond)
		if !c.Servers[leader%3].IsLeader() && !c.Servers[(leader+1)%3].IsLeader() {
			t.Errorf("member %d has not been replaced within 700 ms", leader)
		}
	})
}
