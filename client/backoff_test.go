package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/nettest"
)

// A node that promptly rejects every attempt leaves no outcome unknown, wherever the deadline falls in the backoff.
func TestLastRetryHasTimeForItsReply(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := open(t, serve(t, func(int, wire.Frame) wire.Frame { return wire.Frame{Status: wire.NoLeader} }))

		for timeout := 20 * time.Millisecond; timeout < time.Second; timeout += timeout / 200 {
			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			_, err := c.Write(ctx, []byte("x"))
			cancel()

			if !errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrUnknown) {
				t.Fatalf("with a timeout of %v: %v, want ErrUnavailable with a known outcome", timeout, err)
			}
			if elapsed := time.Since(began); elapsed != timeout {
				t.Fatalf("with a timeout of %v, the write ended after %v", timeout, elapsed)
			}
		}
	})
}
