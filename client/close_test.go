package client_test

import (
	"errors"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/nettest"
)

// TestCloseEndsThePauseBetweenAttempts closes a client whose write has found no node for some time.
func TestCloseEndsThePauseBetweenAttempts(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := open(t, &node{address: nettest.Address(t)})
		const after = 2 * time.Second
		begun := time.Now()
		time.AfterFunc(after, func() { _ = c.Close() })
		if _, err := c.Write(t.Context(), nil); !errors.Is(err, client.ErrClosed) || time.Since(begun) != after {
			t.Errorf("%v after %v, want ErrClosed after %v", err, time.Since(begun), after)
		}
	})
}

// TestCloseEndsALogin closes a client while it logs in at a node that takes connections and says nothing.
func TestCloseEndsALogin(t *testing.T) {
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
			t.Errorf("%v after %v, want ErrClosed at once", err, time.Since(closed))
		}
	})
}
