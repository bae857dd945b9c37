package server_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

var expireNumber = statemachine.Timer("expire", func(s *numberTable) *statemachine.Timers[int] { return &s.Due },
	func(s *numberTable, _ statemachine.Meta, _ int) { s.Fired++ })

// Leases must not expire until one grace period after a stall of the apply stage, even if writes keep arriving. All sleeps are virtual.
func TestGraceCoversStallsUnderTraffic(t *testing.T) {
	fulltest.Only(t)
	const lease = 3 * time.Second
	renew := statemachine.Write("renew", func(s *numberTable, m statemachine.Meta, id int) (bool, error) {
		s.Due.Set(id, m.Time.Add(lease))
		return true, nil
	})
	stall := statemachine.Write("stall", func(_ *numberTable, _ statemachine.Meta, d time.Duration) (bool, error) {
		time.Sleep(d)
		return true, nil
	})
	nettest.Virtual(t, func(t *testing.T) {
		s := serveAll(t, threeConfigs(t), func() server.Service {
			return server.Typed(func() *numberTable { return new(numberTable) }, renew, stall, countFired, expireNumber,
				statemachine.Grace(expireNumber, lease))
		})[0]
		ctx, cancel := context.WithCancel(t.Context())
		var traffic sync.WaitGroup
		defer traffic.Wait()
		defer cancel()
		traffic.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
				traffic.Go(func() { _, _ = countFired.Call(ctx, s, true) })
			}
		})
		for before, test := range []struct{ seconds, commands int }{{4, 1}, {9, 1}, {30, 1}, {4, 80}} {
			total := time.Duration(test.seconds) * time.Second
			if _, err := renew.Call(ctx, s, 1); err != nil {
				t.Fatal(err)
			}
			for range test.commands {
				traffic.Go(func() { _, _ = stall.Call(ctx, s, total/time.Duration(test.commands)) }) // it may time out
			}
			time.Sleep(total + lease - time.Second/2)
			for _, want := range []int{before, before + 1} { // within the grace period, and after it
				if got, err := countFired.Call(ctx, s, true); got != want || err != nil {
					t.Fatalf("after the stall %+v: %d leases have expired, want %d: %v", test, got, want, err)
				}
				time.Sleep(lease)
			}
		}
	})
}
