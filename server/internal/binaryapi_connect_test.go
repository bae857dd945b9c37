package internal_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/security/certs"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
)

// handshake is what a client needs before its first request.
type handshake struct{ hasPassword, hasTLS bool }

// forEachHandshake runs a test in virtual time with each kind of handshake. Only the longest is a default test.
func forEachHandshake(t *testing.T, test func(*testing.T, handshake)) {
	for name, h := range map[string]handshake{
		"plain":            {},
		"password":         {hasPassword: true},
		"TLS":              {hasTLS: true},
		"TLS and password": {hasPassword: true, hasTLS: true},
	} {
		t.Run(name, func(t *testing.T) {
			if !h.hasPassword || !h.hasTLS {
				fulltest.Only(t)
			}
			nettest.Virtual(t, func(t *testing.T) { test(t, h) })
		})
	}
}

// webUser has the password "pass of web", hashed with few iterations.
const webUser = `[[user]]
name = "web"
role = "write"
password = "$pbkdf2-sha256$i=10000$c2FsdCBvZiB3ZWIuLi4uLg$yqgHAJ+QVTXO6dIHdEVvXUznKF7kT0CmwQ6qb226MxU"
`

// start starts a cluster that requires the handshake, and returns the options of its clients.
func (h handshake) start(t *testing.T, nodes int) (*servertest.Cluster, client.Options) {
	ca, root, err := certs.NewAuthority("test")
	if err != nil {
		t.Fatal(err)
	}
	files := map[string][]byte{"ca.crt": root.Cert, "users.toml": []byte(webUser)}
	for id := 1; id <= nodes; id++ {
		pair, err := ca.Issue(certs.NodeName("test", uint64(id)), []string{"127.0.0.1"})
		if err != nil {
			t.Fatal(err)
		}
		files[fmt.Sprint(id, ".crt")], files[fmt.Sprint(id, ".key")] = pair.Cert, pair.Key
	}
	dir := t.TempDir()
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	var o client.Options
	if h.hasPassword {
		o.User, o.Password = "web", "pass of web"
	}
	if h.hasTLS {
		o.TLS = &tls.Config{RootCAs: x509.NewCertPool()}
		o.TLS.RootCAs.AppendCertsFromPEM(root.Cert)
	}

	return startHistory(t, nodes, func(c *config.Config) {
		if h.hasPassword {
			c.Access.Users = dir + "/users.toml"
		}
		if h.hasTLS {
			c.TLS = config.TLS{Cert: dir + "/{id}.crt", Key: dir + "/{id}.key", CA: dir + "/ca.crt", Clients: "tls"}
		}
	}), o
}

// freezeFirst makes the first nodes accept connections without responding, and leaves time for an election.
func freezeFirst(t *testing.T, nodes uint64) {
	isFrozen := func(host uint64) bool { return host != memnet.ClientHost && host <= nodes }
	nettest.Network(t).Drop(func(p memnet.Packet) bool { return len(p.Data) > 0 && (isFrozen(p.From) || isFrozen(p.To)) })
	t.Cleanup(func() { nettest.Network(t).Drop(nil) })
	time.Sleep(5 * time.Second)
}

// wantPromptWrite allows half a second of silence, and some round trips.
func wantPromptWrite(t *testing.T, c *client.Client) {
	t.Helper()
	const limit = 700 * time.Millisecond

	start := time.Now()
	_, err := appendID.Call(t.Context(), c, operation{})
	took := time.Since(start)
	t.Logf("the write took %v", took)
	if err != nil || took > limit {
		t.Errorf("got %v after %v, want success within %v", err, took, limit)
	}
}

func TestNewClientLeavesAFrozenNodeBehindABalancer(t *testing.T) {
	const balancer = "127.0.0.1:1"
	forEachHandshake(t, func(t *testing.T, h handshake) {
		cluster, o := h.start(t, 3)
		freezeFirst(t, 1)

		for _, o.Timeout = range []time.Duration{0, time.Minute} {
			var dials atomic.Int32
			o.Addresses, o.Dialer = []string{balancer}, dialerFunc(func(ctx context.Context, address string) (net.Conn, error) {
				if address != balancer {
					return nil, errNoRoute
				}
				return nettest.Network(t).Dial(ctx, cluster.Members[(dials.Add(1)-1)%3].Client)
			})
			wantPromptWrite(t, connectTo(t, o))
		}
	})
}

func TestNewClientLeavesTwoFrozenNodes(t *testing.T) {
	forEachHandshake(t, func(t *testing.T, h handshake) {
		cluster, o := h.start(t, 5)
		freezeFirst(t, 2)
		wantPromptWrite(t, connectTo(t, o, cluster.Members...))
	})
}

// A deadline is enough for one round trip, but not for two. So only the reads during the setup of the connection may fail.
func TestDistantClientConnectsDespiteShortDeadlines(t *testing.T) {
	const roundTrip, deadline = 60 * time.Millisecond, 100 * time.Millisecond
	forEachHandshake(t, func(t *testing.T, h handshake) {
		cluster, o := h.start(t, 1)
		o.Dialer = distantDialer(t, roundTrip)

		for _, o.Timeout = range []time.Duration{0, deadline} {
			c := connectTo(t, o, cluster.Members...)
			for i := range 20 {
				ctx, cancel := context.WithTimeout(t.Context(), deadline)
				if _, err := listIDs.Call(ctx, c, operation{}); err != nil && i > 0 {
					t.Errorf("read %d with Options.Timeout %v: %v", i, o.Timeout, err)
				}
				cancel()
				time.Sleep(200 * time.Millisecond)
			}
		}
	})
}

// The round trip of the dial leaves time for only one more.
func TestPlainConnectionHasNoHandshake(t *testing.T) {
	const roundTrip = 60 * time.Millisecond
	nettest.Virtual(t, func(t *testing.T) {
		c := connectTo(t, client.Options{Dialer: distantDialer(t, roundTrip)}, startHistory(t, 1).Members...)

		ctx, cancel := context.WithTimeout(t.Context(), 5*roundTrip/2)
		defer cancel()
		if _, err := listIDs.Call(ctx, c, operation{}); err != nil {
			t.Error(err)
		}
	})
}

// distantDialer adds a round trip time to the test's network.
func distantDialer(t *testing.T, roundTrip time.Duration) client.Dialer {
	return dialerFunc(func(ctx context.Context, address string) (net.Conn, error) {
		select {
		case <-time.After(roundTrip):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		node, err := nettest.Network(t).Dial(ctx, address)
		if err != nil {
			return nil, err
		}

		near, far := net.Pipe()
		go copyWithDelay(node, far, roundTrip/2)
		go copyWithDelay(far, node, roundTrip/2)
		return near, nil
	})
}

// copyWithDelay delivers each chunk after a delay, and closes to at the end.
func copyWithDelay(to, from net.Conn, delay time.Duration) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	chunks := make(chan chunk, 1024)
	defer close(chunks)
	go func() {
		defer to.Close()
		for c := range chunks {
			time.Sleep(time.Until(c.due))
			_, _ = to.Write(c.data)
		}
	}()

	for {
		data := make([]byte, 4096)
		n, err := from.Read(data)
		if err != nil {
			return
		}
		chunks <- chunk{data[:n], time.Now().Add(delay)}
	}
}
