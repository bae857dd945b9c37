package test_test

import (
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/test/memnet"
)

// connect returns both ends of a connection from host 1 to host 2.
func connect(t *testing.T, network *memnet.Network) (near, far net.Conn) {
	t.Helper()
	l, err := network.Listen(network.Address())
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	network.Host(2, l.Addr().String())
	if near, err = network.Host(1).DialContext(t.Context(), "tcp", l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if far, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	return near, far
}

func TestDataArrivesAfterLatencyAndBeforeEOF(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := connect(t, new(memnet.Network))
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

func TestPeerLatencyDelaysData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := connect(t, &memnet.Network{PeerLatency: 1500 * time.Millisecond})
		io.WriteString(near, "hello")
		expectTimeout(t, far, "")
		expectTimeout(t, far, "hello")
	})
}

func TestWriteToFullBufferBlocksUntilDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, _ := connect(t, new(memnet.Network))
		near.SetDeadline(time.Now().Add(time.Second))
		n, err := near.Write(make([]byte, 2*memnet.BufferBytes))
		if n != memnet.BufferBytes || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("Write = %d, %v; want BufferBytes, ErrDeadlineExceeded", n, err)
		}
	})
}

func TestCloseUnblocksRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, _ := connect(t, new(memnet.Network))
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

// expectTimeout reads for one second, and expects want without an EOF.
func expectTimeout(t *testing.T, conn net.Conn, want string) {
	t.Helper()
	conn.SetReadDeadline(time.Now().Add(time.Second))
	defer conn.SetReadDeadline(time.Time{})
	if got, err := io.ReadAll(conn); string(got) != want || !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("ReadAll = %q, %v; want %q, ErrDeadlineExceeded", got, err, want)
	}
}

func TestLostPacketBlocksItsDirectionUntilRetransmitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := new(memnet.Network)
		near, far := connect(t, network)
		large := strings.Repeat("x", 2*memnet.MTU)

		network.Drop(func(p memnet.Packet) bool { return p.From == 1 && p.IsLarge() })
		for _, data := range []string{"before", large, "after"} {
			io.WriteString(near, data)
		}
		io.WriteString(far, large)
		expectTimeout(t, far, "before")
		expectTimeout(t, near, large)

		network.Drop(func(p memnet.Packet) bool { return p.To == 2 })
		near.Close()
		expectTimeout(t, far, "")

		network.Drop(func(p memnet.Packet) bool { return len(p.Data) == 0 })
		expectTimeout(t, far, large+"after")

		network.Drop(nil)
		if _, err := far.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("Read = %v, want EOF", err)
		}
	})
}

func TestDialBlocksWhileEitherDirectionIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, sender := range []uint64{1, 2} {
			network, start := new(memnet.Network), time.Now()
			network.Drop(func(p memnet.Packet) bool { return p.From == sender })
			time.AfterFunc(time.Second, func() { network.Drop(nil) })
			connect(t, network)
			if took := time.Since(start); took < time.Second {
				t.Errorf("dial took %v, although host %d could not send for 1s", took, sender)
			}
		}
	})
}
