package client_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/nettest"
)

// Callers time out at about the time their replies arrive, while connections break. No caller may receive the reply to another request.
func TestRepliesMatchRequestsDespiteTimeouts(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		n := serve(t, func(number int, request wire.Frame) wire.Frame {
			if number%100 == 0 {
				return wire.Frame{Status: hangUp}
			}
			return echo(number, request)
		})
		c := open(t, n)
		var succeeded, failed int
		var mu sync.Mutex
		var callers sync.WaitGroup
		for caller := range 16 {
			callers.Go(func() {
				random := rand.New(rand.NewPCG(1, uint64(caller)))
				const minLatency = 100 * time.Microsecond
				latency := time.Millisecond // estimated time until a reply arrives
				for i := range 400 {
					ctx, cancel := context.WithTimeout(t.Context(), time.Duration(random.Int64N(int64(2*latency))))
					text := fmt.Sprintf("%d of %d", i, caller)
					r, err := c.Write(ctx, []byte(text))
					cancel()
					mu.Lock()
					if err != nil {
						failed++
						latency += latency / 4
					} else {
						succeeded++
						latency = max(minLatency, latency-latency/4)
					}
					mu.Unlock()
					if err == nil && string(r.Answer) != text {
						t.Errorf("Write(%q) = %q, want the command echoed", text, r.Answer)
					}
				}
			})
		}
		callers.Wait()
		if succeeded == 0 || failed == 0 {
			t.Errorf("%d requests succeeded and %d failed, want some of both", succeeded, failed)
		}
	})
}
