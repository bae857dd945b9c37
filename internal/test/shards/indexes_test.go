package shards

import (
	"net/http"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

func TestFinalizeWaitsForIndexBuildsOfRemoteShards(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	type table struct {
		Rows    statemachine.Table[int, int]
		Indexes statemachine.Indexes
	}
	newTable := func() *table { return new(table) }
	fill := statemachine.Write("fill", func(s *table, m statemachine.Meta, _ string) (version int, err error) {
		for i := s.Rows.Len(); i < 300 && err == nil; i++ {
			err = s.Rows.Put(i, i)
		}
		return m.Version, err
	}).Key()
	index := statemachine.Index("row", func(s *table) *statemachine.Table[int, int] { return &s.Rows }, func(row int) statemachine.Key {
		time.Sleep(10 * time.Millisecond) // virtual
		return statemachine.NewKey(row)
	}).Since(2)
	query := statemachine.Upgrade(3, func(s *table, _ statemachine.Meta) error {
		_, err := index.List(s, "")
		return err
	})
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, server.Typed(newTable, fill), 5, 5, driftTicks, func(cfg *config.Config) { cfg.Upgrade.Hold = true })
		fillAll := func(want int) {
			for _, group := range shard.Groups(c.count) { // node 0 stores only three of them
				if got, err := fill.Call(t.Context(), c.Servers[0], c.keyOf(group)); got != want {
					t.Fatalf("group %d runs version %d, want %d: %v", group, got, want, err)
				}
			}
		}
		fillAll(1)
		c.service = server.Typed(newTable, fill, index, query)
		for i := range c.Servers {
			c.Kill(i)
			c.Restart(i)
			if err := c.Servers[i].WaitReady(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		c.awaitOverview(0, "a healthy cluster", isHealthyAndSettled)
		if code, body := c.adminCall(0, "POST", "/v1/upgrade/finalize", "{}"); code != http.StatusOK {
			t.Fatalf("finalize: %d %s", code, body)
		}
		fillAll(3)
	})
}
