package client

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/system/sequences"
	"github.com/connectraft/connect/internal/test/nettest"
)

// The session's window stays full for half of the write's timeout, and no node is running. The wait counts toward the timeout.
func TestWindowWaitCountsTowardTimeout(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := open(t, Options{Addresses: []string{nettest.Address(t)}})
		s := &Session{group: c.first, id: 1, window: sequences.NewWindow(time.UnixMicro(0))}
		for range sequences.WindowSize {
			s.window.TryAcquire(sequences.WindowSize)
		}
		start, limit := time.Now(), c.options.Timeout
		time.AfterFunc(limit/2, func() { s.window.Finished(1) })
		if _, err := s.Do(context.Background(), nil); !errors.Is(err, ErrUnavailable) {
			t.Errorf("got %v, want ErrUnavailable", err)
		}
		if took := time.Since(start); took > limit+limit/16 {
			t.Errorf("the write took %v, want about Options.Timeout (%v)", took, limit)
		}
	})
}
