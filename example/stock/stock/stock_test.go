package stock_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/connectraft/connect/example/stock/stock"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/internal/test/waittest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/bolt"
	"github.com/connectraft/connect/statemachine/smtest"
)

func service() server.Service {
	return server.OnDisk(bolt.Buckets(stock.Bucket), stock.Move, stock.Count, stock.Total)
}

// TestCluster kills each node in turn, and checks that no write is lost.
func TestCluster(t *testing.T) { nettest.Virtual(t, testCluster) }

func testCluster(t *testing.T) {
	c := servertest.Start(t, service(), 3)
	caller := c.Client(nettest.Dialer(t))
	ctx, cancel := context.WithTimeout(t.Context(), waittest.Max)
	defer cancel()
	for round := range int64(3) {
		for i := range 100 {
			change := stock.Change{Item: fmt.Sprint(i), Count: 2}
			if n, err := stock.Move.Call(ctx, caller, change); err != nil || n != 2*(round+1) {
				t.Fatalf("round %d, item %d: %d, %v", round, i, n, err)
			}
		}
		c.Kill(int(round))
		c.Restart(int(round))
		if err := c.Servers[round].WaitReady(ctx); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := stock.Move.Call(ctx, caller, stock.Change{Item: "1", Count: -7}); !errors.Is(err, stock.ErrShort) {
		t.Errorf("got %v, want %v", err, stock.ErrShort)
	}
	for i, s := range c.Servers {
		if n, err := stock.Total.Call(ctx, s, struct{}{}); err != nil || n != 600 {
			t.Errorf("Total on node %d = %d, %v, want 600", i+1, n, err)
		}
	}
}

func draw(r *rand.Rand) (statemachine.Request, error) {
	item := fmt.Sprint(r.IntN(20))
	switch r.IntN(5) {
	case 0:
		return stock.Count.With(item)
	case 1:
		return stock.Total.With(struct{}{})
	}
	return stock.Move.With(stock.Change{Item: item, Count: r.Int64N(20) - 8})
}

// TestCrashes kills processes while they write the state.
func TestCrashes(t *testing.T) { smtest.CheckDurable(t, bolt.Buckets(stock.Bucket), draw) }
