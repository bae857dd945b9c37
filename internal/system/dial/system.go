package dial

import (
	"context"
	"net"
	"time"
)

// fallbackDelay is how long a dial waits for one address of a name before it also tries the next.
const fallbackDelay = 300 * time.Millisecond

// System is like a [net.Dialer], but resolves names with [Names]. All attempts must therefore share one System.
type System struct {
	Dialer net.Dialer
	names  Names
}

// Resolve returns the IP addresses of the host in host:port. Dials that follow it do not wait for a slow name server again.
func (s *System) Resolve(ctx context.Context, address string) ([]string, error) {
	return s.names.Lookup(ctx, s.Dialer.Resolver, address) // a nil *net.Resolver is the default one
}

// DialContext implements [Dialer].
func (s *System) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	hosts, err := s.Resolve(ctx, address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	_, port, _ := net.SplitHostPort(address)
	return s.dialAny(ctx, network, hosts, port)
}

// dialAny dials the first host, and also the others once that has failed or taken fallbackDelay. The first connection wins.
func (s *System) dialAny(ctx context.Context, network string, hosts []string, port string) (net.Conn, error) {
	if len(hosts) == 1 {
		return s.Dialer.DialContext(ctx, network, net.JoinHostPort(hosts[0], port))
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var first net.Conn
	var firstErr error
	done := make(chan struct{})
	go func() {
		defer close(done)
		if first, firstErr = s.dialAny(ctx, network, hosts[:1], port); firstErr == nil {
			cancel()
		}
	}()
	select {
	case <-done:
	case <-time.After(fallbackDelay):
	}
	other, err := s.dialAny(ctx, network, hosts[1:], port) // fails at once if the first host has connected
	if err != nil {
		<-done
		return first, firstErr
	}
	cancel()
	if <-done; firstErr == nil {
		_ = first.Close()
	}
	return other, nil
}
