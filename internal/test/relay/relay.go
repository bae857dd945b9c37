// Package relay forwards connections, so that tests can observe and break them. It works on real and in-memory networks.
package relay

import (
	"context"
	"io"
	"net"
	"sync"

	"github.com/connectraft/connect/internal/system/dial"
)

// Handler serves one connection, which is closed when it returns. It must return once ctx is done.
type Handler func(ctx context.Context, client net.Conn)

// Relay passes each connection of a listener to a Handler. It is safe for concurrent use.
type Relay struct {
	listener   net.Listener
	goroutines sync.WaitGroup

	mu        sync.Mutex
	isBlocked bool
	clients   map[net.Conn]context.CancelFunc
}

// Start starts a relay, which takes ownership of the listener.
func Start(listener net.Listener, handle Handler) *Relay {
	r := &Relay{listener: listener, clients: map[net.Conn]context.CancelFunc{}}
	r.goroutines.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			r.goroutines.Go(func() { r.serve(client, handle) })
		}
	})
	return r
}

func (r *Relay) serve(client net.Conn, handle Handler) {
	defer client.Close()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	r.mu.Lock()
	isBlocked := r.isBlocked
	r.clients[client] = cancel
	r.mu.Unlock()
	if !isBlocked {
		handle(ctx, client)
	}
	r.mu.Lock()
	delete(r.clients, client)
	r.mu.Unlock()
}

// Address returns the address on which the relay listens.
func (r *Relay) Address() string { return r.listener.Addr().String() }

// Disconnect closes all connections. Data in transit may be lost.
func (r *Relay) Disconnect() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for client, cancel := range r.clients {
		_ = client.Close()
		cancel()
	}
}

// SetBlocked blocks or unblocks the relay. A blocked relay closes all connections, and each new one after accepting it.
func (r *Relay) SetBlocked(isBlocked bool) {
	r.mu.Lock()
	r.isBlocked = isBlocked
	r.mu.Unlock()
	if isBlocked {
		r.Disconnect()
	}
}

// Close closes the listener and all connections, and waits for the handlers.
func (r *Relay) Close() {
	_ = r.listener.Close()
	r.SetBlocked(true)
	r.goroutines.Wait()
}

// CopyFunc forwards one direction of a connection. When it returns, both sides are closed and ctx is done.
type CopyFunc func(ctx context.Context, dst io.Writer, src io.Reader)

// Copy is the CopyFunc that forwards everything unchanged.
func Copy(_ context.Context, dst io.Writer, src io.Reader) { _, _ = io.Copy(dst, src) }

// To returns a Handler that joins each client to a new connection to target. A nil dialer selects the real network.
func To(dialer dial.Dialer, target string, toServer, toClient CopyFunc) Handler {
	return func(ctx context.Context, client net.Conn) {
		if server, err := dial.Or(dialer).DialContext(ctx, "tcp", target); err == nil {
			Join(ctx, client, server, toServer, toClient)
		}
	}
}

// Join forwards both directions until one of them ends or ctx is done, and closes both connections.
func Join(ctx context.Context, client, server net.Conn, toServer, toClient CopyFunc) {
	ctx, cancel := context.WithCancel(ctx)
	forward := func(transfer CopyFunc, dst, src net.Conn) {
		defer cancel()
		transfer(ctx, dst, src)
	}
	var directions sync.WaitGroup
	directions.Go(func() { forward(toServer, server, client) })
	directions.Go(func() { forward(toClient, client, server) })
	<-ctx.Done()
	_, _ = client.Close(), server.Close()
	directions.Wait()
}
