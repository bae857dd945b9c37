package transport_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/transport"
)

func onNetwork(n *memoryNetwork) nodeOption {
	return func(o *transport.Options) { o.Dial = n.dial }
}

// TestIdlePeersStayConnected lets a day pass without traffic.
func TestIdlePeersStayConnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := newMemoryNetwork()
		a := startNodeOn(t, 1, network.listen("a"), onNetwork(network))
		b := startNodeOn(t, 2, network.listen("b"), onNetwork(network))
		a.SetPeer(2, "b")
		b.SetPeer(1, "a")
		time.Sleep(24 * time.Hour)
		synctest.Wait()
		for _, n := range []*testNode{a, b} {
			times, _ := n.arrivals(3 - n.id)
			if times != 1 || n.losses(3-n.id) != 0 {
				t.Errorf("node %d: %d times up, %d times lost", n.id, times, n.losses(3-n.id))
			}
		}
		a.Close()
		b.Close()
	})
}

// greetOnly completes handshakes, and then neither reads nor writes.
func greetOnly(l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		readHelloRaw(conn)
		conn.Write(rawWelcome(2))
	}
}

// TestHungPeerIsGivenUp has a peer that completes handshakes and then neither reads nor writes,
// as a stopped process or a vanished host does.
func TestHungPeerIsGivenUp(t *testing.T) {
	for _, busy := range []bool{false, true} {
		t.Run(map[bool]string{false: "idle", true: "busy"}[busy], func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := newMemoryNetwork()
				hung := network.listen("hung")
				go greetOnly(hung)
				a := startNodeOn(t, 1, network.listen("a"), onNetwork(network))
				a.SetPeer(2, "hung")
				begun := time.Now()
				synctest.Wait()
				for a.losses(2) == 0 {
					if busy {
						a.SendRaft(2, 1, []*raftpb.Message{heartbeat(1, 2)})
					}
					time.Sleep(100 * time.Millisecond)
				}
				if took := time.Since(begun); took < 9*time.Second || took > 11*time.Second {
					t.Errorf("given up after %v", took)
				}
				a.Close()
				hung.Close()
			})
		})
	}
}

func readHelloRaw(conn net.Conn) {
	prefix := make([]byte, 16)
	io.ReadFull(conn, prefix)
	io.ReadFull(conn, make([]byte, int(prefix[12])+4))
}

// TestSilentDiallerIsGivenUp tests the acceptor's deadlines before and after the handshake.
func TestSilentDiallerIsGivenUp(t *testing.T) {
	cases := []struct {
		name string
		send []byte
		want time.Duration
	}{
		{"before the handshake", []byte("CNCT"), 5 * time.Second},
		{"after the handshake", rawHello{
			magic: "CNCTPEER", versionMin: 1, versionMax: 1, node: 1, target: 2,
			lane: 1, cluster: "test", address: "nowhere",
		}.bytes(), 10 * time.Second},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := newMemoryNetwork()
				b := startNodeOn(t, 2, network.listen("b"), onNetwork(network))
				conn, err := network.dial(t.Context(), "b")
				if err != nil {
					t.Fatal(err)
				}
				begun := time.Now()
				conn.Write(c.send)
				io.Copy(io.Discard, conn)
				if took := time.Since(begun); took != c.want {
					t.Errorf("closed after %v, want %v", took, c.want)
				}
				conn.Close()
				b.Close()
			})
		})
	}
}

// startReceiver starts two nodes on a network in memory. Node 1 can send snapshots to node 2, which takes them with receive.
func startReceiver(t *testing.T, receive func(ctx context.Context, size int64, r io.Reader) error) (a, b *testNode) {
	t.Helper()
	network := newMemoryNetwork()
	a = startNodeOn(t, 1, network.listen("a"), onNetwork(network))
	b = startNodeOn(t, 2, network.listen("b"), onNetwork(network), func(o *transport.Options) {
		o.Handler.(*recorder).onSnapshot = func(ctx context.Context, _, _ uint64, _ *raftpb.Message, size int64, r io.Reader) error {
			return receive(ctx, size, r)
		}
	})
	a.SetPeer(2, "b")
	return a, b
}

// TestSlowSnapshotIsNotGivenUp has a body and a handler that each pause for far longer than a
// hung peer is given.
func TestSlowSnapshotIsNotGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := startReceiver(t, func(ctx context.Context, size int64, r io.Reader) error {
			time.Sleep(time.Hour)
			n, err := io.Copy(io.Discard, r)
			if err != nil || n != size {
				t.Errorf("read %d of %d bytes: %v", n, size, err)
			}
			time.Sleep(time.Hour)
			return ctx.Err()
		})
		err := a.SendSnapshot(t.Context(), 2, 1, snapshotMessage(), 1<<20, slowZeros{})
		if err != nil {
			t.Error(err)
		}
		a.Close()
		b.Close()
	})
}

type slowZeros struct{}

func (slowZeros) Read(p []byte) (int, error) {
	time.Sleep(20 * time.Minute)
	return min(len(p), 100_000), nil
}

// TestHungSnapshotReceiverIsGivenUp has a receiver that stops after the handshake.
func TestHungSnapshotReceiverIsGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := newMemoryNetwork()
		hung := network.listen("hung")
		go greetOnly(hung)
		a := startNodeOn(t, 1, network.listen("a"), onNetwork(network))
		a.SetPeer(2, "hung")
		begun := time.Now()
		err := a.SendSnapshot(t.Context(), 2, 1, snapshotMessage(), 1<<20, zeros{})
		if took := time.Since(begun); err == nil || took > 11*time.Second {
			t.Errorf("error %v after %v", err, took)
		}
		a.Close()
		hung.Close()
	})
}

// TestRetriesBackOff counts dials to a peer that is not there.
func TestRetriesBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dials atomic.Int64
		network := newMemoryNetwork()
		a := startNodeOn(t, 1, network.listen("a"), func(o *transport.Options) {
			o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				dials.Add(1)
				return network.dial(ctx, address)
			}
		})
		a.SetPeer(2, "b")
		time.Sleep(100 * time.Second)
		// Two lanes, each waiting half a second to one after the first few dials.
		if n := dials.Load(); n < 200 || n > 420 {
			t.Errorf("%d dials in 100 s", n)
		}
		if n := len(a.log.lines("peer not connected", "no such host")); n != 1 {
			t.Errorf("%d log lines", n)
		}

		b := startNodeOn(t, 2, network.listen("b"), onNetwork(network))
		b.SetPeer(1, "a")
		begun := time.Now()
		for times, _ := a.arrivals(2); times == 0; times, _ = a.arrivals(2) {
			time.Sleep(time.Millisecond)
		}
		if took := time.Since(begun); took > 10*time.Millisecond {
			t.Errorf("a peer that dials is dialled back only after %v", took)
		}
		a.Close()
		b.Close()
	})
}

// countingConn counts the calls that reach the kernel.
type countingConn struct {
	net.Conn
	writes, reads *atomic.Int64
}

func (c countingConn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}

func (c countingConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.reads.Add(1)
	return n, err
}

type countingListener struct {
	net.Listener
	writes, reads *atomic.Int64
}

func (l countingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return countingConn{conn, l.writes, l.reads}, err
}

// TestSmallFrameIsOneWriteAndOneRead counts the calls of connections that frames take which are sent one at a time. On the virtual
// clock no time passes, in which pings would add to them.
func TestSmallFrameIsOneWriteAndOneRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var writes, reads, ignored atomic.Int64
		network := newMemoryNetwork()
		b := startNodeOn(t, 2, countingListener{network.listen("b"), &ignored, &reads}, onNetwork(network))
		a := startNodeOn(t, 1, network.listen("a"), func(o *transport.Options) {
			o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				conn, err := network.dial(ctx, address)
				return countingConn{conn, &writes, &ignored}, err
			}
		})
		a.SetPeer(2, "b")
		synctest.Wait()
		writes.Store(0)
		reads.Store(0)
		const count = 200
		for i := range count {
			a.SendRaft(2, 1, []*raftpb.Message{appendMessage(1, 2, uint64(i), make([]byte, 1000))})
			synctest.Wait()
			if n := len(b.raftArrivals()); n != i+1 {
				t.Fatalf("%d of %d frames have arrived", n, i+1)
			}
		}
		if n, m := writes.Load(), reads.Load(); n != count || m != count {
			t.Errorf("%d frames took %d writes and %d reads", count, n, m)
		}
		a.Close()
		b.Close()
	})
}

// TestReceiverSaysHowASnapshotFared has the handler decide before, while and after it reads the body. The sender then closes
// the connection, and that is not the reason.
func TestReceiverSaysHowASnapshotFared(t *testing.T) {
	const size = 1 << 20
	for _, read := range []int64{0, 1000, size} {
		for reason, lines := range map[string]int{"": 0, "no space left": 1} {
			t.Run(fmt.Sprintf("%d bytes %s", read, reason), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					a, b := startReceiver(t, func(_ context.Context, _ int64, r io.Reader) error {
						if _, err := io.CopyN(io.Discard, r, read); err != nil || reason == "" {
							return err
						}
						return errors.New(reason)
					})
					if err := a.SendSnapshot(t.Context(), 2, 1, snapshotMessage(), size, zeros{}); (err == nil) != (reason == "") {
						t.Error(err)
					}
					synctest.Wait()
					said := b.log.lines("failed to receive snapshot")
					if len(said) != lines || len(b.log.lines("failed to receive snapshot", reason)) != lines ||
						statsOf(b, 1).LastError != reason {
						t.Errorf("the log says %q, the last error is %q", said, statsOf(b, 1).LastError)
					}
					a.Close()
					b.Close()
				})
			})
		}
	}
}

// TestPeerThatMovedAndIsDownIsLoggedOnce has a peer be down that is dialled at two addresses in turn, each of which fails for
// a reason of its own.
func TestPeerThatMovedAndIsDownIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := newMemoryNetwork()
		a := startNodeOn(t, 1, network.listen("a"), onNetwork(network))
		for _, address := range []string{"before", "after"} {
			b := startNodeOn(t, 2, network.listen(address), onNetwork(network))
			a.SetPeer(2, "before")
			b.SetPeer(1, "a")
			synctest.Wait()
			waitConnected(t, a, 2)
			b.Close()
			if address == "before" {
				network.forget(address)
			}
		}
		time.Sleep(100 * time.Second)
		for _, reason := range []string{"no such host", "connection refused"} {
			if n := len(a.log.lines("peer not connected", reason)); n > 2 {
				t.Errorf("%d log lines say %q", n, reason)
			}
		}
		a.Close()
	})
}

// TestDNSServerThatIsDownIsLoggedOnce has the names of peers not be resolved. The error names the socket that has asked, which
// has another port each time.
func TestDNSServerThatIsDownIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var port atomic.Int64
		a := startNodeOn(t, 1, newMemoryNetwork().listen("a"), func(o *transport.Options) {
			o.Dial = func(context.Context, string) (net.Conn, error) {
				return nil, &net.OpError{Op: "dial", Net: "tcp", Err: &net.DNSError{Name: "b", Server: "10.0.0.1:53",
					Err: fmt.Sprintf("read udp 10.0.0.2:%d->10.0.0.1:53: read: connection refused", port.Add(1))}}
			}
		})
		a.SetPeer(2, "b:7100")
		time.Sleep(100 * time.Second)
		lines := a.log.lines("peer not connected")
		if len(lines) != 1 || !strings.Contains(lines[0], "dial: lookup b on 10.0.0.1:53: connection refused") {
			t.Errorf("%d log lines, the first is %s", len(lines), lines[0])
		}
		a.Close()
	})
}

// TestMovedPeerIsReachedAtOnce has a peer move, and then start again. No answer comes from where it was before. As soon as it
// says hello it is dialled where it is.
func TestMovedPeerIsReachedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := newMemoryNetwork()
		var isGone atomic.Bool
		a := startNodeOn(t, 1, network.listen("a"), func(o *transport.Options) {
			o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				if address == "before" && isGone.Load() {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				return network.dial(ctx, address)
			}
		})
		a.SetPeer(2, "before")
		for _, address := range []string{"before", "after", "after"} {
			b := startNodeOn(t, 2, network.listen(address), onNetwork(network))
			b.SetPeer(1, "a")
			begun := time.Now()
			waitFor(t, "both directions", func() bool { s := statsOf(a, 2); return s.Connected && s.Heard })
			if took := time.Since(begun); took > 100*time.Millisecond {
				t.Errorf("the peer at %q is reached after %v", address, took)
			}
			isGone.Store(true)
			b.Close()
			time.Sleep(500 * time.Millisecond)
		}
		if lines := a.log.lines("peer not connected", context.Canceled.Error()); len(lines) > 0 {
			t.Errorf("a dial that the node has given up itself is logged as %s", lines[0])
		}
		a.Close()
	})
}

// TestReconnectDialsTheSameAddress has a node give up its own dials of a peer that has moved. That says nothing of the address.
func TestReconnectDialsTheSameAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, dials := newMemoryNetwork(), make(chan string, 100)
		var isSilent atomic.Bool
		a := startNodeOn(t, 1, network.listen("a"), func(o *transport.Options) {
			o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				if !isSilent.Load() {
					return network.dial(ctx, address)
				}
				dials <- address
				<-ctx.Done()
				return nil, ctx.Err()
			}
		})
		a.SetPeer(2, "before")
		for _, address := range []string{"before", "after"} {
			b := startNodeOn(t, 2, network.listen(address), onNetwork(network))
			b.SetPeer(1, "a")
			synctest.Wait()
			isSilent.Store(true)
			b.Close()
			synctest.Wait()
		}
		for len(dials) > 0 {
			<-dials
		}
		a.Reconnect(2)
		for range 2 { // lanes
			if address := <-dials; address != "after" {
				t.Errorf("the next dial goes to %q", address)
			}
		}
		a.Close()
	})
}

// TestSnapshotCountsOnBothSides compares the figures of the two nodes.
func TestSnapshotCountsOnBothSides(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := startReceiver(t, func(_ context.Context, _ int64, r io.Reader) error {
			_, err := io.Copy(io.Discard, r)
			return err
		})
		if err := a.SendSnapshot(t.Context(), 2, 1, snapshotMessage(), 1<<20, zeros{}); err != nil {
			t.Error(err)
		}
		synctest.Wait()
		sent, received := statsOf(a, 2), statsOf(b, 1)
		if sent.SentFrames != received.ReceivedFrames || sent.SentBytes != received.ReceivedBytes {
			t.Errorf("%d frames with %d bytes were sent, %d with %d received", sent.SentFrames, sent.SentBytes,
				received.ReceivedFrames, received.ReceivedBytes)
		}
		a.Close()
		b.Close()
	})
}
