package transport_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/security/certs"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/transport"
)

// authority issues the certificates of one CA.
type authority struct {
	*certs.Authority
	roots *x509.CertPool
}

func newAuthority(t testing.TB) *authority {
	t.Helper()
	a, pair, err := certs.NewAuthority("test")
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pair.Cert)
	return &authority{a, roots}
}

// as returns an option that gives a node a certificate for name.
func (a *authority) as(t testing.TB, name string) nodeOption {
	t.Helper()
	pair, err := a.Issue(name, nil)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	return func(o *transport.Options) {
		o.TLS = func() *tls.Config {
			return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{cert}, RootCAs: a.roots}
		}
	}
}

func (a *authority) asNode(t testing.TB, id uint64) nodeOption {
	return a.as(t, certs.NodeName("test", id))
}

func withOptionalTLS(o *transport.Options) { o.TLSOptional = true }

// startSecurePair starts nodes 1 and 2 with separate options, and configures them as peers.
func startSecurePair(t testing.TB, first, second []nodeOption) (a, b *testNode) {
	t.Helper()
	a, b = startNode(t, 1, first...), startNode(t, 2, second...)
	a.SetPeer(2, b.address)
	b.SetPeer(1, a.address)
	return a, b
}

// TestMessagesAndSnapshotsOverTLS sends small and large messages and a snapshot with a body that spans many TLS records.
func TestMessagesAndSnapshotsOverTLS(t *testing.T) {
	virtual(t, func(t *testing.T) {
		ca := newAuthority(t)
		body := bytes.Repeat([]byte("snapshot"), 1<<17)
		var stored []byte
		a, b := startSecurePair(t, []nodeOption{ca.asNode(t, 1)}, []nodeOption{ca.asNode(t, 2),
			func(o *transport.Options) {
				o.Handler.(*recorder).onSnapshot = func(_ context.Context, _, _ uint64, _ *raftpb.Message, _ int64,
					r io.Reader) (err error) {
					stored, err = io.ReadAll(r)
					return err
				}
			}})
		waitConnected(t, a, 2)
		waitConnected(t, b, 1)
		const count = 300
		large := bytes.Repeat([]byte("x"), 100<<10)
		for i := range uint64(count) {
			data := []byte("small")
			if i%50 == 0 {
				data = large
			}
			a.SendRaft(2, 1, []*raftpb.Message{appendMessage(1, 2, i, data)})
		}
		waitFor(t, "all messages", func() bool { return len(b.raftArrivals()) == count })
		for i, arrival := range b.raftArrivals() {
			want := 5
			if i%50 == 0 {
				want = len(large)
			}
			if m := arrival.message; m.GetIndex() != uint64(i) || len(m.Entries[0].Data) != want {
				t.Fatalf("message %d: index %d with %d bytes, want %d", i, m.GetIndex(), len(m.Entries[0].Data), want)
			}
		}
		if err := a.SendSnapshot(t.Context(), 2, 1, snapshotMessage(), int64(len(body)),
			bytes.NewReader(body)); err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(stored, body) {
			t.Errorf("the received snapshot (%d bytes) differs from the one sent (%d bytes)", len(stored), len(body))
		}
		if n := a.losses(2) + b.losses(1); n != 0 {
			t.Errorf("got %d connection losses, want 0", n)
		}
	})
}

// A node with TLS rejects peers whose certificates do not match their identity, on both incoming and outgoing connections.
func TestTLSRejectsWrongCertificates(t *testing.T) {
	ca, foreign := newAuthority(t), newAuthority(t)
	for _, test := range []struct {
		name      string
		options   []nodeOption
		localErr  string // expected in the log and LastError of the rejecting node
		remoteErr string // the same for the rejected node
	}{
		{"wrong node", []nodeOption{ca.asNode(t, 3)},
			"the certificate is for connect://test/node/3; want connect://test/node/2", "want connect://test/node/2"},
		{"wrong cluster", []nodeOption{ca.as(t, certs.NodeName("other", 2))},
			"the certificate is for connect://other/node/2", "want connect://test/node/2"},
		{"operator certificate", []nodeOption{ca.as(t, certs.OperatorName("test"))},
			"the certificate is for connect://test/operator", "want connect://test/node/2"},
		{"wrong CA", []nodeOption{foreign.asNode(t, 2)},
			"not signed by a CA that is trusted here", "not signed by a CA that is trusted here"},
		{"none", nil, "that node may have no [tls] in its configuration", "node 2 needs [tls] in its configuration"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			a, b := startSecurePair(t, []nodeOption{ca.asNode(t, 1)}, test.options)
			waitFor(t, "both nodes to report the reason", func() bool {
				return strings.Contains(statsOf(a, 2).LastError, test.localErr) &&
					strings.Contains(statsOf(b, 1).LastError, test.remoteErr) &&
					len(a.log.lines(test.localErr)) > 0 && len(b.log.lines(test.remoteErr)) > 0
			})
			b.SendRaft(1, 1, []*raftpb.Message{heartbeat(2, 1)})
			if up, _ := a.arrivals(2); up > 0 || statsOf(a, 2).Connected || statsOf(a, 2).Heard || len(a.raftArrivals()) > 0 {
				t.Errorf("the unauthenticated peer was accepted as node 2")
			}
			if up, _ := b.arrivals(1); up > 0 {
				t.Errorf("the unauthenticated peer reports node 1 as connected")
			}
		})
	}
}

// A node with optional TLS connects to nodes on which TLS is disabled, optional or required.
func TestRollingTLSMigration(t *testing.T) {
	ca := newAuthority(t)
	for _, test := range []struct {
		name string
		b    []nodeOption
	}{
		{"TLS disabled", nil},
		{"TLS optional", []nodeOption{ca.asNode(t, 2), withOptionalTLS}},
		{"TLS required", []nodeOption{ca.asNode(t, 2)}},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			a, b := startSecurePair(t, []nodeOption{ca.asNode(t, 1), withOptionalTLS}, test.b)
			waitConnected(t, a, 2)
			waitConnected(t, b, 1)
		})
	}
	t.Run("another node's certificate is still rejected", func(t *testing.T) {
		t.Parallel()
		a, _ := startSecurePair(t, []nodeOption{ca.asNode(t, 1), withOptionalTLS}, []nodeOption{ca.asNode(t, 3), withOptionalTLS})
		waitFor(t, "the reason", func() bool {
			return strings.Contains(statsOf(a, 2).LastError, "the certificate is for connect://test/node/3")
		})
	})
}

// The fallback address is used only if a trusted certificate proves that another node has taken over the peer's address.
func TestFallbackWhenAnotherNodeHasTheAddress(t *testing.T) {
	virtual(t, func(t *testing.T) {
		ca := newAuthority(t)
		a, b := startNode(t, 1, ca.asNode(t, 1)), startNode(t, 2, ca.asNode(t, 2))
		untrusted := startNode(t, 3, newAuthority(t).asNode(t, 3))
		a.SetPeer(2, untrusted.address)
		private.Of(a.Transport).SetFallback(2, b.address)
		time.Sleep(10 * time.Second) // many dials, on the virtual clock
		if s := statsOf(a, 2); s.Connected || s.Address != untrusted.address {
			t.Errorf("an untrusted certificate triggered the fallback: %+v", s)
		}
		a.SetPeer(2, startNode(t, 3, ca.asNode(t, 3)).address)
		waitConnected(t, a, 2)
	})
}

// Two peers have swapped addresses, and do not dial this node. Their certificates identify them.
func TestPeersThatSwappedAreFoundByTheirCertificates(t *testing.T) {
	virtual(t, func(t *testing.T) {
		ca := newAuthority(t)
		a := startNode(t, 1, ca.asNode(t, 1))
		a.SetPeer(3, startNode(t, 2, ca.asNode(t, 2)).address)
		a.SetPeer(2, startNode(t, 3, ca.asNode(t, 3)).address)
		waitConnected(t, a, 2)
		waitConnected(t, a, 3)
	})
}

// A membership change sets the fallbacks of all peers, possibly before the next dial of one that was found.
func TestAddressAtWhichAPeerWasFoundOutlastsItsFallback(t *testing.T) {
	virtual(t, func(t *testing.T) {
		ca := newAuthority(t)
		a, b, c := startNode(t, 1, ca.asNode(t, 1)), startNode(t, 2, ca.asNode(t, 2)), startNode(t, 3, ca.asNode(t, 3))
		a.SetPeer(2, startNode(t, 4, newAuthority(t).asNode(t, 4)).address)
		a.SetPeer(3, b.address)
		time.Sleep(10 * time.Second) // many dials, on the virtual clock
		a.SetPeer(3, c.address)
		waitConnected(t, a, 3)

		private.Of(a.Transport).SetFallback(2, "")
		a.SetPeer(2, c.address)
		waitConnected(t, a, 2)
	})
}

// The peer is down for a while where it was found, and never announces its address. The node at its
// configured address keeps running, or stops at some point in the sequence of dials.
func TestAddressAtWhichAPeerWasFoundOutlastsItsRestart(t *testing.T) {
	t.Run("the other node runs", func(t *testing.T) {
		restartWhereFound(t, func(*testNode) {})
	})
	for i := range 8 {
		delay := time.Duration(i) * 700 * time.Millisecond
		t.Run("the other node stops after "+delay.String(), func(t *testing.T) {
			restartWhereFound(t, func(other *testNode) {
				time.Sleep(delay)
				other.Close()
				time.Sleep(10 * time.Second)
			})
		})
	}
}

// restartWhereFound calls whileDown with the node that has the configured address of the stopped peer.
func restartWhereFound(t *testing.T, whileDown func(other *testNode)) {
	virtual(t, func(t *testing.T) {
		ca := newAuthority(t)
		a, b, c := startNode(t, 1, ca.asNode(t, 1)), startNode(t, 2, ca.asNode(t, 2)), startNode(t, 3, ca.asNode(t, 3))
		outdated := startNode(t, 4, newAuthority(t).asNode(t, 4)).address
		a.SetPeer(2, outdated)
		a.SetPeer(3, b.address)
		time.Sleep(10 * time.Second) // many dials, on the virtual clock
		a.SetPeer(3, c.address)
		waitConnected(t, a, 3)

		b.Close()
		private.Of(a.Transport).SetFallback(2, outdated)
		a.SetPeer(2, c.address)
		time.Sleep(10 * time.Second)
		whileDown(c)

		network, _ := networks.Load(t)
		listener, err := network.(*memnet.Network).Listen(b.address)
		if err != nil {
			t.Fatal(err)
		}
		startNodeOn(t, 2, listener, ca.asNode(t, 2))
		waitConnected(t, a, 2)
	})
}
