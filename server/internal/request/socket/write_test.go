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
func pair(t *testing.T) (ours, client net.Conn) {
	t.Helper()
	l := nettest.Listen(t)
	defer l.Close()
	client, err := nettest.Dial(t, l.Addr().String())
	if err == nil {
		ours, err = l.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = ours.Close(), client.Close() })
	return ours, client
}

const (
	largeAnswer = 24 << 20 // more than the system holds for a client
	slowPeriod  = time.Second
)

// TestSlowReader has a client read an answer for much longer than the time in which it has to take some of it.
func TestSlowReader(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		ours, client := pair(t)
		written := make(chan error, 1)
		go func() { written <- Write(ours, make([]byte, largeAnswer), slowPeriod) }()
		begun := time.Now()
		for read := 0; read < largeAnswer; read += 1 << 20 {
			if _, err := io.CopyN(io.Discard, client, 1<<20); err != nil {
				t.Fatalf("after %d bytes and %v: %v, %v", read, time.Since(begun), err, <-written)
			}
			time.Sleep(slowPeriod / 8) // this is what a slow reader is
		}
		if err := <-written; err != nil || time.Since(begun) < 2*slowPeriod {
			t.Errorf("after %v: %v", time.Since(begun), err)
		}
	})
}

// TestReaderThatHangs has a client read nothing. The socket is real, because the kernel is asked how much it still holds.
func TestReaderThatHangs(t *testing.T) {
	t.Parallel()
	ours, _ := pair(t)
	if err := Write(ours, make([]byte, largeAnswer), slowPeriod/4); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("%v, want a missed deadline", err)
	}
}
