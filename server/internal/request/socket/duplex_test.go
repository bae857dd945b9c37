package socket

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/waittest"
)

func budgetOf(size int64) *atomic.Int64 {
	free := new(atomic.Int64)
	free.Store(size)
	return free
}

// Read-ahead prevents a deadlock when the client and the server both write more than the network can buffer before they read.
func TestBothSidesWriteFirst(t *testing.T) {
	t.Parallel()
	request := make([]byte, largeResponse)
	_, _ = rand.NewChaCha8([32]byte{}).Read(request)
	for name, test := range map[string]struct {
		budget         int64
		readAheadAfter time.Duration
		want           error
	}{
		"enough memory":     {2 * largeResponse, slowPeriod / 4, nil},
		"too little memory": {largeResponse / 4, slowPeriod / 4, os.ErrDeadlineExceeded},
		"read-ahead is off": {2 * largeResponse, 0, os.ErrDeadlineExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				server, client := pair(t)
				go func() {
					if _, err := client.Write(request); err == nil {
						_, _ = io.Copy(io.Discard, client)
					}
				}()
				budget := budgetOf(test.budget)
				d := NewDuplex(server, budget)
				d.ReadAheadAfter(test.readAheadAfter)
				_ = d.SetWriteDeadline(time.Now().Add(slowPeriod))
				if _, err := d.Write(make([]byte, largeResponse)); !errors.Is(err, test.want) {
					t.Fatalf("got %v, want %v", err, test.want)
				}
				got := make([]byte, len(request)/2) // the rest is left to Release
				if _, err := io.ReadFull(d, got); err != nil || !bytes.HasPrefix(request, got) {
					t.Errorf("the input is corrupt or unreadable: %v", err)
				}
				d.Release()
				_ = d.Close()
				time.Sleep(slowPeriod) // virtual time
				if budget.Load() != test.budget {
					t.Error("memory was not returned")
				}
			})
		})
	}
}

// If the client sends nothing during a blocked write, the pending read-ahead uses no budget, and Read still honors its deadline.
func TestReadDeadlineAppliesToPendingReadAhead(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		server, client := pair(t)
		budget := budgetOf(largeResponse)
		d := NewDuplex(server, budget)
		d.ReadAheadAfter(slowPeriod / 4)
		time.AfterFunc(slowPeriod, func() { _, _ = io.Copy(io.Discard, client) })
		if _, err := d.Write(make([]byte, largeResponse)); err != nil {
			t.Fatal(err)
		}
		if budget.Load() != largeResponse {
			t.Error("an idle client holds memory")
		}
		_ = d.SetReadDeadline(time.Now().Add(slowPeriod))
		if _, err := d.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("Read = %v, want ErrDeadlineExceeded", err)
		}
	})
}

// A client that sends more than the entire budget and never reads must not starve other clients.
func TestClientsShareTheBudget(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		request, budget := make([]byte, largeResponse), budgetOf(4*largeResponse)
		exchange := func(requests int) (*Duplex, error) {
			server, client := pair(t)
			go func() {
				for range requests {
					if _, err := client.Write(request); err != nil {
						return
					}
				}
				_, _ = io.Copy(io.Discard, client)
			}()
			d := NewDuplex(server, budget)
			d.ReadAheadAfter(slowPeriod / 8)
			_ = d.SetWriteDeadline(time.Now().Add(slowPeriod))
			_, err := d.Write(request)
			return d, err
		}
		greedy, err := exchange(5)
		if err == nil {
			t.Fatal("the budget was exceeded")
		}
		if _, err := exchange(1); err != nil {
			t.Fatalf("while the greedy client holds memory: %v", err)
		}
		time.AfterFunc(slowPeriod/2, greedy.Release)
		if _, err := exchange(1); err != nil {
			t.Fatalf("when memory is returned during the write: %v", err)
		}
	})
}

// TestSendOverTCP uses a real socket, which accepts part of a large reply immediately. The rest needs blocking writes.
func TestSendOverTCP(t *testing.T) {
	t.Parallel()
	server, client := pair(t)
	reply := make([]byte, largeResponse)
	_, _ = rand.NewChaCha8([32]byte{}).Read(reply)
	d, received := NewDuplex(server, budgetOf(0)), make(chan []byte)
	go func() {
		all, _ := io.ReadAll(client)
		received <- all
	}()
	for _, part := range [][]byte{reply[:5], reply[5 : largeResponse-5], reply[largeResponse-5:]} {
		_ = d.SetWriteDeadline(time.Unix(1, 0)) // an expired deadline from an earlier write
		if err := d.Send(part, waittest.Timeout); err != nil {
			t.Error(err)
		}
	}
	_ = d.Close()
	if got := <-received; !bytes.Equal(got, reply) {
		t.Errorf("received %d bytes that differ from the %d sent", len(got), len(reply))
	}
	if err := d.Send(reply[:1], waittest.Timeout); !errors.Is(err, net.ErrClosed) {
		t.Errorf("after Close: %v, want net.ErrClosed", err)
	}
}

// A client that reads again after a reply was cut off must not mistake the next reply for the rest of it.
func TestNothingIsSentAfterAFailure(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		server, client := pair(t)
		d, received := NewDuplex(server, budgetOf(0)), make(chan []byte)
		if err := d.Send(make([]byte, largeResponse), slowPeriod); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("Send to a stalled client = %v, want a timeout", err)
		}
		go func() {
			all, _ := io.ReadAll(client)
			received <- all
		}()
		err := d.Send([]byte("next"), waittest.Timeout)
		_ = d.Close()
		if got := <-received; err == nil || bytes.HasSuffix(got, []byte("next")) {
			t.Errorf("second Send = %v, received data ends with %q; want an error and no second reply", err, got[max(0, len(got)-8):])
		}
	})
}
