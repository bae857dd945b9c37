package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/system/dial"
	"github.com/connectraft/connect/internal/system/input"
)

// secureSocket is a TLS connection that closes without sending close_notify, which would block on a hung node.
type secureSocket struct{ *tls.Conn }

func (s secureSocket) Close() error { return s.NetConn().Close() }

// trimAddresses strips stray quotes and white space from a copy of the addresses, and validates them. A suspicious address that
// still parses as host:port is treated like an unreachable node, and is an error only if all addresses are suspicious.
func (o *Options) trimAddresses() error {
	var malformed, suspicious []error
	o.Addresses = slices.Clone(o.Addresses)
	for i, a := range o.Addresses {
		a = input.Trim(a)
		o.Addresses[i] = a
		problem, flaw := fmt.Errorf("client: Options.Addresses: %q: want host:port", a), input.AddressFlaw(a)
		if flaw != "" {
			problem = fmt.Errorf("%w; the address %s", problem, flaw)
		}
		if _, _, err := net.SplitHostPort(a); err != nil {
			malformed = append(malformed, problem)
		} else if flaw != "" && o.Dialer == nil { // a custom Dialer may use its own address format
			suspicious = append(suspicious, problem)
		}
	}
	if len(suspicious) == len(o.Addresses) {
		return errors.Join(suspicious...)
	}
	return errors.Join(malformed...)
}

func (o *Options) dial(ctx context.Context, address string, limit time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	dialer := dial.Or(o.Dialer)
	if o.TLS == nil {
		return dialer.DialContext(ctx, "tcp", address)
	}

	config, err := o.currentTLS()
	if err != nil {
		return nil, err
	}
	conn, err := dial.TLS(ctx, dialer, address, config)
	if err != nil {
		return nil, err
	}
	return secureSocket{conn.(*tls.Conn)}, nil
}
