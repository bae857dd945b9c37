package client_test

import (
	"errors"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/nettest"
)

// Close interrupts a write that is backing off because no node is reachable.
func TestCloseInterruptsBackoff(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := open(t, &node{address: nettest.Address(t)})
		const after = 2 * time.Second
		start := time.Now()
		time.AfterFunc(after, func() { _ = c.Close() })
		if _, err := c.Write(t.Context(), nil); !errors.Is(err, client.ErrClosed) || time.Since(start) != after {
			t.Errorf("Write = %v after %v, want ErrClosed after %v", err, time.Since(start), after)
		}
	})
}

// Close interrupts a login to a node that accepts connections but never responds.
func TestCloseInterruptsLogin(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		l := nettest.Listen(t)
		defer l.Close()
		c := openWith(t, client.Options{Addresses: []string{l.Addr().String()}, Password: "x", Timeout: waitMax})
		written := make(chan error, 1)
		go func() {
			_, err := c.Write(t.Context(), []byte("x"))
			written <- err
		}()
		conn, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := conn.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		closed := time.Now()
		if err := <-written; !errors.Is(err, client.ErrClosed) || time.Since(closed) > 0 {
			t.Errorf("Write = %v after %v, want ErrClosed immediately", err, time.Since(closed))
		}
	})
}
