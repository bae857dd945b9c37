package client_test

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/nettest"
)

// hangingUntil makes every dial and every request for a token hang that starts before its end.
type hangingUntil struct {
	client.Dialer
	end time.Time
}

func (o hangingUntil) wait(ctx context.Context) error {
	if time.Now().Before(o.end) {
		<-ctx.Done()
	}
	return ctx.Err()
}

func (o hangingUntil) token(ctx context.Context) (string, error) { return "token", o.wait(ctx) }

func (o hangingUntil) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	if err := o.wait(ctx); err != nil {
		return nil, err
	}
	return o.Dialer.DialContext(ctx, network, address)
}

func TestOneAddressRecoversSoonAfterAnOutage(t *testing.T) {
	for name, test := range map[string]struct {
		tokenHangs      bool
		length, timeout time.Duration
	}{
		"token":               {true, 2 * time.Second, 0},
		"token, long Timeout": {true, 2 * time.Second, time.Minute},
		"dial, long Timeout":  {false, 27500 * time.Millisecond, time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				n := serve(t, func(int, wire.Frame) wire.Frame { return wire.Frame{} })
				o := hangingUntil{nettest.Network(t), time.Now().Add(test.length)}
				options := client.Options{Addresses: []string{n.address}, Timeout: test.timeout, Dialer: o}
				if test.tokenHangs {
					options.Dialer, options.Token = o.Dialer, o.token
				}
				c, err := client.Open(options)
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()

				for err = context.Canceled; err != nil && time.Since(o.end) < 5*time.Minute; {
					ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
					_, err = c.Read(ctx, nil)
					cancel()
				}
				if late := time.Since(o.end); late > 3*time.Second {
					t.Errorf("the first call succeeded %v after the end of an outage of %v", late.Round(time.Millisecond), test.length)
				}
			})
		})
	}
}
