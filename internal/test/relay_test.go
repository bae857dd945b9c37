package test_test

import (
	"context"
	"io"
	"net"
	"testing"

	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/relay"
)

// Most tests that use a relay would still pass if it injected no faults, so check that it does.
func TestFaultsTakeEffect(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		echo := relay.Start(nettest.Listen(t), func(ctx context.Context, c net.Conn) { relay.Copy(ctx, c, c) })
		defer echo.Close()
		r := relay.Start(nettest.Listen(t), relay.To(nettest.Dialer(t), echo.Address(), relay.Copy, relay.Copy))
		defer r.Close()
		dial := func() net.Conn {
			c, err := nettest.Dial(t, r.Address())
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = c.Close() })
			return c
		}
		expect := func(c net.Conn, wantEcho bool) {
			t.Helper()
			_, _ = io.WriteString(c, "x") // If it fails, so does the read.
			if _, err := c.Read(make([]byte, 1)); (err == nil) != wantEcho {
				t.Errorf("read: %v, want an echo: %t", err, wantEcho)
			}
		}

		c := dial()
		expect(c, true)
		r.Disconnect()
		expect(c, false)

		c = dial()
		expect(c, true)
		r.SetBlocked(true)
		expect(c, false)
		expect(dial(), false)
		r.SetBlocked(false)
		expect(dial(), true)
	})
}
