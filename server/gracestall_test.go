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

// All sleeps in this test are virtual.
func TestGraceCoversStallsUnderTraffic(t *testing.T) {
	fulltest.Only(t)
	const lease = 3 * time.Second
	renew := statemachine.Write("renew", func(s *numberTable, m statemachine.Meta, id int) (bool, error) {
		s.Due.Set(id, m.Time.Add(lease))
		return true, nil
	})
	stall := statemachine.Write("stall", func(_ *numberTable, _ statemachine.Meta, seconds int) (bool, error) {
		time.Sleep(time.Duration(seconds) * time.Second)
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
		for before, seconds := range []int{4, 9, 30} {
			if _, err := renew.Call(ctx, s, 1); err != nil {
				t.Fatal(err)
			}
			traffic.Go(func() { _, _ = stall.Call(ctx, s, seconds) }) // it may time out
			time.Sleep(time.Duration(seconds)*time.Second + lease - time.Second/2)
			for _, want := range []int{before, before + 1} { // within the grace period, and after it
				if got, err := countFired.Call(ctx, s, true); got != want || err != nil {
					t.Fatalf("after a stall of %d s: %d leases have expired, want %d: %v", seconds, got, want, err)
				}
				time.Sleep(lease)
			}
		}
	})
}
