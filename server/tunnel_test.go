package server_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/security/certs"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

const tunnelAddress = "127.0.0.1:9"

// tunnelDialer redirects addresses, and counts the dials to those other than tunnelAddress.
type tunnelDialer struct {
	client.Dialer
	routes map[string]string
	hinted atomic.Int64
}

func (d *tunnelDialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	if address != tunnelAddress {
		d.hinted.Add(1)
	}
	return d.Dialer.DialContext(ctx, network, d.routes[address])
}

// secureShards returns the settings of three nodes with TLS, shards and the user "web", and the TLS config of their clients.
func secureShards(t *testing.T) (func(*config.Config), *tls.Config) {
	ca, root, err := certs.NewAuthority("test")
	if err != nil {
		t.Fatal(err)
	}
	files := map[string][]byte{"ca.crt": root.Cert, "users.toml": []byte(testUsers["ops"] + testUsers["web"])}
	for id := uint64(1); id <= 3; id++ {
		pair, err := ca.Issue(certs.NodeName("test", id), []string{"127.0.0.1"})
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

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(root.Cert)
	return func(c *config.Config) {
		c.TLS = config.TLS{Cert: dir + "/{id}.crt", Key: dir + "/{id}.key", CA: dir + "/ca.crt", Clients: "tls"}
		c.Access.Users, c.Shards.Count = dir+"/users.toml", 3
	}, &tls.Config{RootCAs: roots}
}

// Two clusters share their name, CA and users, so only the UUID distinguishes them. The client reaches one node of the first
// through a tunnel, and the advertised addresses lead to the second.
func TestClientStaysInItsCluster(t *testing.T) {
	t.Parallel()
	type counters struct{ Values map[string]int }
	add := statemachine.Write("add", func(s *counters, _ statemachine.Meta, key string) (int, error) {
		s.Values[key]++
		return s.Values[key], nil
	}).Key()
	get := statemachine.Read("get", func(s *counters, key string) (int, error) { return s.Values[key], nil }).Key()
	service := server.Typed(func() *counters { return &counters{map[string]int{}} }, add, get)

	nettest.Virtual(t, func(t *testing.T) {
		configure, tlsConfig := secureShards(t)
		own, other := servertest.Start(t, service, 3, configure), servertest.Start(t, service, 3, configure)
		follower := int(own.Servers[0].Node().Group(1).Leader()) % 3
		open := func(advertised *servertest.Cluster) (*client.Client, *tunnelDialer) {
			d := &tunnelDialer{Dialer: nettest.Dialer(t), routes: map[string]string{tunnelAddress: own.Members[follower].Client}}
			for i, m := range own.Members {
				d.routes[m.Client] = advertised.Members[i].Client
			}
			return openClientWith(t, client.Options{Addresses: []string{tunnelAddress}, Dialer: d, TLS: tlsConfig,
				User: "web", Password: "pass of web"}), d
		}
		tunneled, dialer := open(other)
		direct, _ := open(own)
		time.Sleep(5 * time.Second) // the leaders of the shards spread over the nodes

		const rounds = 20
		for key := range strings.SplitSeq("abcdef", "") {
			for range rounds {
				if _, err := add.Call(t.Context(), tunneled, key); err != nil {
					t.Fatal(err)
				}
			}
			for cluster, want := range map[*servertest.Cluster]int{own: rounds, other: 0} {
				if got, err := get.Call(t.Context(), cluster.Servers[0], key); got != want || err != nil {
					t.Fatalf("key %s = %d, %v; want %d", key, got, err, want)
				}
			}
		}
		if dials := dialer.hinted.Load(); dials == 0 || dials > rounds {
			t.Errorf("the client dialed advertised addresses %d times, want a few", dials)
		}

		// Without the tunnel's node, a watch has only the leader's address left.
		blocked, moving := startConsumer(t, get.Watch(t.Context(), tunneled, "a")), startConsumer(t, get.Watch(t.Context(), direct, "a"))
		blocked.expect(rounds, nil)
		moving.expect(rounds, nil)
		own.Kill(follower)
		blocked.expect(0, statemachine.ErrUnconfirmed)
		if _, err := add.Call(t.Context(), own.Servers[(follower+1)%3], "a"); err != nil {
			t.Fatal(err)
		}
		moving.expect(rounds+1, nil)
		own.RestartWith(follower, service, configure)
		blocked.expect(rounds+1, nil)
	})
}

func TestAdminRequestForAnotherMember(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s := openTyped(t, newBoardService().service(), server.Options{})
		for member, want := range map[string]int{"": 200, "1": 200, "2": 421, "x": 421} {
			request, _ := http.NewRequest(http.MethodPost, "http://"+s.AdminAddr().String()+"/v1/snapshots", strings.NewReader(`{"group":1}`))
			request.Header = http.Header{"Content-Type": {"application/json"}, "Connect-Member": {member}}
			status, body := do(t, request)
			if status != want || (want == 421) != strings.Contains(body, `"kind":"misdirected","outcome":"not done"`) {
				t.Errorf("member %q: got %d %s, want %d", member, status, body, want)
			}
		}
	})
}

func TestSlowUploadIsNotApplied(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s := openTyped(t, rolesService(), server.Options{})
		for _, rest := range []string{
			"Content-Length: 9\r\n\r\n{}",
			"Transfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n",
			"Content-Length: 99\r\nContent-Encoding: gzip\r\n\r\n\x1f\x8b",
		} {
			conn, err := nettest.Dial(t, s.HTTPAddr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			if _, err := io.WriteString(conn, "POST /bill HTTP/1.1\r\nHost: localhost\r\n"+rest); err != nil {
				t.Fatal(err)
			}

			response, err := http.ReadResponse(bufio.NewReader(conn), nil)
			if err != nil {
				t.Fatal(err)
			}
			if body, _ := io.ReadAll(response.Body); response.StatusCode != 408 || !strings.Contains(string(body), "not applied") {
				t.Errorf("%q: got %s %s, want 408", rest, response.Status, body)
			}
		}
	})
}
