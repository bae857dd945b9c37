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
	"github.com/connectraft/connect/transport"
)

// authority makes the certificates of one CA.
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

// as gives a node a certificate for a name.
func (a *authority) as(t testing.TB, name string) nodeOption {
	t.Helper()
	pair, err := a.Issue(name, nil)
	if err != nil {
		t.Fatal(err)
	}
	own, err := tls.X509KeyPair(pair.Cert, pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	return func(o *transport.Options) {
		o.TLS = func() *tls.Config {
			return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{own}, RootCAs: a.roots}
		}
	}
}

func (a *authority) asNode(t testing.TB, id uint64) nodeOption {
	return a.as(t, certs.NodeName("test", id))
}

func optionally(o *transport.Options) { o.TLSOptional = true }

// startSecurePair starts nodes 1 and 2 with options of their own. They know each other.
func startSecurePair(t testing.TB, first, second []nodeOption) (a, b *testNode) {
	t.Helper()
	a, b = startNode(t, 1, first...), startNode(t, 2, second...)
	a.SetPeer(2, b.address)
	b.SetPeer(1, a.address)
	return a, b
}

// TestTLSCarriesEverything sends small and large messages and a snapshot with a body that takes many records.
func TestTLSCarriesEverything(t *testing.T) {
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
			t.Errorf("%d bytes of the snapshot arrived, or others, of %d", len(stored), len(body))
		}
		if n := a.losses(2) + b.losses(1); n != 0 {
			t.Errorf("%d losses reported", n)
		}
	})
}

// TestTLSRefusesStrangers has nodes that are not what they say dial a node with TLS, and be dialled by it.
func TestTLSRefusesStrangers(t *testing.T) {
	ca, foreign := newAuthority(t), newAuthority(t)
	for _, test := range []struct {
		name    string
		options []nodeOption
		here    string // in the log, and as the last error of the peer, of the node that refuses
		there   string // the same of the stranger
	}{
		{"of another node", []nodeOption{ca.asNode(t, 3)},
			"the certificate is for connect://test/node/3; want connect://test/node/2", "want connect://test/node/2"},
		{"of another cluster", []nodeOption{ca.as(t, certs.NodeName("other", 2))},
			"the certificate is for connect://other/node/2", "want connect://test/node/2"},
		{"of an operator", []nodeOption{ca.as(t, certs.OperatorName("test"))},
			"the certificate is for connect://test/operator", "want connect://test/node/2"},
		{"of another CA", []nodeOption{foreign.asNode(t, 2)},
			"not signed by a CA that is trusted here", "not signed by a CA that is trusted here"},
		{"none", nil, "that node may have no [tls] in its configuration", "node 2 needs [tls] in its configuration"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			a, b := startSecurePair(t, []nodeOption{ca.asNode(t, 1)}, test.options)
			waitFor(t, "both to say why", func() bool {
				return strings.Contains(statsOf(a, 2).LastError, test.here) &&
					strings.Contains(statsOf(b, 1).LastError, test.there) &&
					len(a.log.lines(test.here)) > 0 && len(b.log.lines(test.there)) > 0
			})
			b.SendRaft(1, 1, []*raftpb.Message{heartbeat(2, 1)})
			if up, _ := a.arrivals(2); up > 0 || statsOf(a, 2).Connected || statsOf(a, 2).Heard || len(a.raftArrivals()) > 0 {
				t.Errorf("the stranger was taken for node 2")
			}
			if up, _ := b.arrivals(1); up > 0 {
				t.Errorf("the stranger counts node 1 as connected")
			}
		})
	}
}

// TestTLSComesNodeByNode has nodes without TLS, with TLS that others need not have, and with TLS alone talk to each
// other.
func TestTLSComesNodeByNode(t *testing.T) {
	ca := newAuthority(t)
	for _, test := range []struct {
		name string
		b    []nodeOption
	}{
		{"a node without TLS", nil},
		{"another in between", []nodeOption{ca.asNode(t, 2), optionally}},
		{"a node with TLS alone", []nodeOption{ca.asNode(t, 2)}},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			a, b := startSecurePair(t, []nodeOption{ca.asNode(t, 1), optionally}, test.b)
			waitConnected(t, a, 2)
			waitConnected(t, b, 1)
		})
	}
	t.Run("but nobody with the certificate of another node", func(t *testing.T) {
		t.Parallel()
		a, _ := startSecurePair(t, []nodeOption{ca.asNode(t, 1), optionally}, []nodeOption{ca.asNode(t, 3), optionally})
		waitFor(t, "the reason", func() bool {
			return strings.Contains(statsOf(a, 2).LastError, "the certificate is for connect://test/node/3")
		})
	})
}

// With TLS the certificate shows that another node has the address of a peer. One that proves nothing does not.
func TestFallbackWhenAnotherNodeHasTheAddress(t *testing.T) {
	virtual(t, func(t *testing.T) {
		ca := newAuthority(t)
		a, b := startNode(t, 1, ca.asNode(t, 1)), startNode(t, 2, ca.asNode(t, 2))
		stranger := startNode(t, 3, newAuthority(t).asNode(t, 3))
		a.SetPeer(2, stranger.address)
		private.Of(a.Transport).SetFallback(2, b.address)
		time.Sleep(10 * time.Second) // many dials, on the virtual clock
		if s := statsOf(a, 2); s.Connected || s.Address != stranger.address {
			t.Errorf("a stranger's certificate sends the node to the fallback: %+v", s)
		}
		a.SetPeer(2, startNode(t, 3, ca.asNode(t, 3)).address)
		waitConnected(t, a, 2)
	})
}

// Two peers have swapped their addresses, and know nothing of this node. Their certificates tell where each one is.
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
