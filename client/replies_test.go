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

// TestRepliesOfOthers has callers give up at about the time at which their replies come, while connections break. No caller
// may get the reply to another request.
func TestRepliesOfOthers(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		n := serve(t, func(number int, request wire.Frame) wire.Frame {
			if number%100 == 0 {
				return wire.Frame{Status: hangUp}
			}
			return echo(number, request)
		})
		c := open(t, n)
		var answered, left int
		var mu sync.Mutex
		var callers sync.WaitGroup
		for caller := range 16 {
			callers.Go(func() {
				random := rand.New(rand.NewPCG(1, uint64(caller)))
				const least = 100 * time.Microsecond
				about := time.Millisecond // how long a reply takes
				for i := range 400 {
					ctx, cancel := context.WithTimeout(t.Context(), time.Duration(random.Int64N(int64(2*about))))
					text := fmt.Sprintf("%d of %d", i, caller)
					r, err := c.Write(ctx, []byte(text))
					cancel()
					mu.Lock()
					if err != nil {
						left++
						about += about / 4
					} else {
						answered++
						about = max(least, about-about/4)
					}
					mu.Unlock()
					if err == nil && string(r.Answer) != text {
						t.Errorf("the answer to %q is %q", text, r.Answer)
					}
				}
			})
		}
		callers.Wait()
		if answered == 0 || left == 0 {
			t.Errorf("%d requests were answered and %d given up, want some of both", answered, left)
		}
	})
}
