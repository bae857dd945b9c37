package server_test

import (
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
)

// disguisedListener is a listener of the test's network that reports another address.
type disguisedListener struct {
	net.Listener
	address net.Addr
}

func (l disguisedListener) Addr() net.Addr { return l.address }

// openDisguised opens a server whose HTTP listener reports the given address, and returns its log.
func openDisguised(t *testing.T, cfg *config.Config, address net.Addr) (string, error) {
	t.Helper()
	var log strings.Builder
	self := cfg.Self()
	s, err := server.OpenWith(cfg, seatsService(), server.Options{
		Logger:         slog.New(slog.NewTextHandler(&log, nil)),
		PeerListener:   nettest.ListenAt(t, self.Peer),
		ClientListener: nettest.ListenAt(t, self.Client),
		AdminListener:  nettest.ListenAt(t, self.Admin),
		HTTPListener:   disguisedListener{nettest.ListenAt(t, self.HTTP), address},
	})
	if err == nil {
		closeServer(t, s)
	}
	return log.String(), err
}

func TestOpenPortPreventsStartup(t *testing.T) {
	public := &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 7301}
	nettest.Virtual(t, func(t *testing.T) {
		cfg := anyPort(t)
		_, err := openDisguised(t, cfg, public)
		if err == nil || !strings.Contains(err.Error(), "the http port 192.0.2.1:7301 is open") {
			t.Errorf("a supplied TCP listener: got %v, want an error about the HTTP port", err)
		}
		if _, err := openDisguised(t, cfg, &net.UnixAddr{Name: "socket"}); err != nil {
			t.Errorf("a listener of another network: %v", err)
		}

		cfg.Listen.Insecure = true
		if log, err := openDisguised(t, cfg, public); err != nil || !strings.Contains(log, "insecure") {
			t.Errorf("listen.insecure: got %v, want a warning in:\n%s", err, log)
		}
	})

	t.Setenv("CONNECT_LISTEN_INSECURE", "true")
	nettest.Virtual(t, func(t *testing.T) {
		if _, err := openDisguised(t, anyPort(t), public); err != nil {
			t.Errorf("the variable, with a configuration that was built in code: %v", err)
		}
	})
}

func TestForeignHostIsRejected(t *testing.T) {
	t.Parallel()
	status := func(t *testing.T, identity *tls.Config, url, host string) int {
		t.Helper()
		request, err := http.NewRequest(http.MethodGet, url, nil)
		if err != nil {
			t.Fatal(err)
		}
		request.Host = host
		request.Header.Set("Authorization", "Bearer "+opsToken)
		response, err := webClient(t, identity).Do(request)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		return response.StatusCode
	}
	check := func(t *testing.T, s *server.Server, identity *tls.Config, host string, want int) {
		t.Helper()
		scheme := "http://"
		if identity != nil {
			scheme = "https://"
		}
		api, admin := scheme+s.HTTPAddr().String(), scheme+s.AdminAddr().String()
		for url, want := range map[string]int{api + "/openapi.json": want, admin + "/v1/status": want,
			admin + "/debug/pprof/cmdline": want, admin + "/readyz": http.StatusOK} {
			if got := status(t, identity, url, host); got != want {
				t.Errorf("%s with the Host %s: status %d, want %d", url, host, got, want)
			}
		}
	}

	nettest.Virtual(t, func(t *testing.T) {
		_, s := openBoard(t, func(c *config.Config) {
			c.HTTP.Origins = []string{"https://app.example.com"}
			c.Members = append(c.Members, config.Member{ID: 2, Join: true, Peer: "127.0.0.1:1",
				Client: "127.0.0.1:2", Admin: "node.example.com:3"})
		})
		for _, host := range []string{"site.example", "site.example:80", "localhost.example",
			"127.0.0.1.example", "site.internal.example."} {
			check(t, s, nil, host, http.StatusForbidden)
		}
		for _, host := range []string{"10.0.0.1", "[::1]:9", "LOCALHOST.:9", "node", "a.localhost",
			"host.docker.internal:9", "App.example.com", "node.example.com:9"} {
			check(t, s, nil, host, http.StatusOK)
		}

		_, s = openBoard(t, func(c *config.Config) { c.Listen.Insecure = true })
		check(t, s, nil, "site.example", http.StatusOK)

		users := filepath.Join(t.TempDir(), "users.toml")
		writeUsers(t, users, "ops")
		_, s = openBoard(t, func(c *config.Config) { c.Access.Users = users })
		check(t, s, nil, "site.example", http.StatusOK)

		files, known := writeCertificates(t)
		files.Clients, files.Operators = "optional", "optional"
		_, s = openBoard(t, func(c *config.Config) { c.TLS = files })
		check(t, s, known["TLS"], "site.example", http.StatusOK)
		check(t, s, nil, "site.example", http.StatusForbidden)
	})
}
