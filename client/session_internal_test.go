package client

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/system/sequences"
	"github.com/connectraft/connect/internal/test/nettest"
)

// TestWaitForTheWindowCountsAsTimeOfTheWrite has a session without room for a write until half of its time is over. No node
// runs.
func TestWaitForTheWindowCountsAsTimeOfTheWrite(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := open(t, Options{Addresses: []string{nettest.Address(t)}})
		s := &Session{group: c.first, id: 1, window: sequences.NewWindow(time.UnixMicro(0))}
		for range sequences.WindowSize {
			s.window.TryAcquire(sequences.WindowSize)
		}
		begun, limit := time.Now(), c.options.Timeout
		time.AfterFunc(limit/2, func() { s.window.Finished(1) })
		if _, err := s.Do(context.Background(), nil); !errors.Is(err, ErrUnavailable) {
			t.Errorf("%v, want ErrUnavailable", err)
		}
		if took := time.Since(begun); took > limit+limit/16 {
			t.Errorf("the write took %v, and Options.Timeout is %v", took, limit)
		}
	})
}
