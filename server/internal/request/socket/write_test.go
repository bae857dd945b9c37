package socket

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/nettest"
)

// pair returns the two ends of a connection.
func pair(t *testing.T) (server, client net.Conn) {
	t.Helper()
	l := nettest.Listen(t)
	defer l.Close()
	client, err := nettest.Dial(t, l.Addr().String())
	if err == nil {
		server, err = l.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = server.Close(), client.Close() })
	return server, client
}

const (
	largeResponse = 24 << 20 // larger than the kernel's socket buffers
	slowPeriod    = time.Second
)

// The write timeout limits the time without progress, so a slow client can take much longer to read a response.
func TestSlowReader(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		server, client := pair(t)
		written := make(chan error, 1)
		go func() { written <- Write(server, make([]byte, largeResponse), slowPeriod) }()
		start := time.Now()
		for read := 0; read < largeResponse; read += 1 << 20 {
			if _, err := io.CopyN(io.Discard, client, 1<<20); err != nil {
				t.Fatalf("after %d bytes and %v: %v, %v", read, time.Since(start), err, <-written)
			}
			time.Sleep(slowPeriod / 8) // simulates a slow reader
		}
		if err := <-written; err != nil || time.Since(start) < 2*slowPeriod {
			t.Errorf("Write returned after %v with %v, want nil after at least twice the timeout", time.Since(start), err)
		}
	})
}

// Write times out if the client reads nothing. The test uses a real socket, because Write queries the kernel's send queue.
func TestReaderThatHangs(t *testing.T) {
	t.Parallel()
	server, _ := pair(t)
	if err := Write(server, make([]byte, largeResponse), slowPeriod/4); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("Write = %v, want ErrDeadlineExceeded", err)
	}
}
