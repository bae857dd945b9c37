package client

import (
	"context"
	"crypto/tls"
	"net"
	"time"

	"github.com/connectraft/connect/internal/system/dial"
)

// secureSocket is a TLS connection that closes without sending close_notify, which would block on a hung node.
type secureSocket struct{ *tls.Conn }

func (s secureSocket) Close() error { return s.NetConn().Close() }

// dial connects to a node, with TLS if the options say so.
func (o *Options) dial(ctx context.Context, address string, limit time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	dialer := dial.Or(o.Dialer)
	if o.TLS == nil {
		return dialer.DialContext(ctx, "tcp", address)
	}
	conn, err := dial.TLS(ctx, dialer, address, o.TLS)
	if err != nil {
		return nil, err
	}
	return secureSocket{conn.(*tls.Conn)}, nil
}
