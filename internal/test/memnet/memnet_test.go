package memnet_test

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/test/memnet"
)

// connect returns both ends of a connection.
func connect(t *testing.T) (near, far net.Conn) {
	t.Helper()
	var network memnet.Network
	l, err := network.Listen(network.Address())
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if near, err = network.Dial(t.Context(), l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if far, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	return near, far
}

func TestDataArrivesAfterLatencyAndBeforeEOF(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := connect(t)
		sent := time.Now()
		if _, err := io.WriteString(near, "hello"); err != nil {
			t.Fatal(err)
		}
		near.Close()
		got, err := io.ReadAll(far)
		if string(got) != "hello" || err != nil || time.Since(sent) != memnet.Latency {
			t.Errorf("ReadAll = %q, %v after %v; want hello, nil after Latency", got, err, time.Since(sent))
		}
		if _, err := far.Write(got); !errors.Is(err, syscall.EPIPE) {
			t.Errorf("write to a closed connection: got %v, want EPIPE", err)
		}
	})
}

func TestWriteToFullBufferBlocksUntilDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, _ := connect(t)
		near.SetDeadline(time.Now().Add(time.Second))
		n, err := near.Write(make([]byte, 2*memnet.BufferBytes))
		if n != memnet.BufferBytes || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("Write = %d, %v; want BufferBytes, ErrDeadlineExceeded", n, err)
		}
	})
}

func TestCloseUnblocksRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, _ := connect(t)
		time.AfterFunc(time.Second, func() { near.Close() })
		if _, err := near.Read(make([]byte, 1)); !errors.Is(err, net.ErrClosed) {
			t.Errorf("Read = %v, want ErrClosed", err)
		}
	})
}

func TestAddressIsExclusiveUntilListenerCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network memnet.Network
		address := network.Address()
		for range 2 {
			l, err := network.Listen(address)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := network.Listen(address); !errors.Is(err, syscall.EADDRINUSE) {
				t.Errorf("second Listen = %v, want EADDRINUSE", err)
			}
			l.Close()
			if _, err := network.Dial(t.Context(), address); !errors.Is(err, syscall.ECONNREFUSED) {
				t.Errorf("Dial without a listener = %v, want ECONNREFUSED", err)
			}
		}
	})
}
