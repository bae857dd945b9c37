package transport

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// Transfers that are canceled while waiting release their reservations, so later transfers do not wait for bytes that were never sent.
func TestPacerReleasesCanceledReservations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := pacer{rate: 1000}
		ctx, cancel := context.WithCancel(t.Context())
		for range 20 {
			go func() { _ = p.wait(ctx, 1000) }()
		}
		synctest.Wait()
		cancel()
		synctest.Wait()
		start := time.Now()
		if err := p.wait(t.Context(), 1000); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(start); took > time.Second { // only the first transfer has used its reservation
			t.Errorf("wait took %v, want at most 1s", took)
		}
	})
}
