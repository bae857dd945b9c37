package server_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/example/seats/seats"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// testUsers holds the users file entries for these tests. Each password is "pass of NAME", hashed with fewer iterations than in
// production.
var testUsers = map[string]string{
	"default": user("default", "write", "c2FsdCBvZiBkZWZhdWx0Lg$+7rzWrOwsDN5BMB0IJ2vVXXhGjoWGtF0y7JguZyEapI"),
	"reader":  user("reader", "read", "c2FsdCBvZiByZWFkZXIuLg$C/3aL2I7hrQJIc2crJd5Zi+uMUTzZZiFxLQGMeE3KxY"),
	"web":     user("web", "write", "c2FsdCBvZiB3ZWIuLi4uLg$yqgHAJ+QVTXO6dIHdEVvXUznKF7kT0CmwQ6qb226MxU"),
	"ops": user("ops", "admin", "c2FsdCBvZiBvcHMuLi4uLg$u9PYv4RpJF9x3aJVmPEynXOWwSfOyVS+gBDArPeS3dI") +
		"token = \"sha256:06c8db7124765a9300d9f8d517f3704b8e12ff779f4f4eb4ec4008dd37597650\"\n",
}

// usersReloadTime is the longest time that a server takes to reload a changed users file.
const usersReloadTime = time.Second + time.Millisecond

const opsToken = "token of ops"

func user(name, role, hash string) string {
	return fmt.Sprintf("[[user]]\nname = %q\nrole = %q\npassword = \"$pbkdf2-sha256$i=10000$%s\"\n", name, role, hash)
}

// writeUsers writes a users file.
func writeUsers(t *testing.T, path string, names ...string) {
	t.Helper()
	text := ""
	for _, name := range names {
		text += testUsers[name]
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// openWithAuth opens a server with all test users, and returns its config and the path of the users file.
func openWithAuth(t *testing.T, service func() server.Service) (*config.Config, string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "users.toml")
	writeUsers(t, path, "default", "reader", "web", "ops")
	_, cfg := open(t, service, fmt.Sprintf("[access]\nusers = %q\n", path))
	return cfg, path
}

func TestRedisClientsAuthenticate(t *testing.T) {
	t.Parallel()
	cfg, _ := openWithAuth(t, counterService)
	const (
		noAuth  = "-NOAUTH Authentication required."
		wrong   = "-WRONGPASS invalid username-password pair or user is disabled."
		noHello = "-NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH " +
			"<user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time"
	)
	c := dial(t, cfg)
	c.expect("get\r\n", noAuth)
	c.expect("incr\r\nping\r\nnope\r\nmulti\r\nclient info\r\ninfo\r\n", noAuth, noAuth, noAuth, noAuth, noAuth, noAuth)
	c.expect("size "+strings.Repeat("x", 20<<10)+"\r\n", "-ERR Protocol error: too big inline request")
	c.expectEnd()

	c = dial(t, cfg)
	large := strings.Repeat("x", 20<<10)
	c.expect(fmt.Sprintf("*2\r\n$4\r\nsize\r\n$%d\r\n%s\r\n", len(large), large), noAuth)
	c.expect("reset\r\n", "+RESET")
	c.expect("hello 3\r\n", noHello)
	c.expect("auth web pass\r\n", wrong)
	c.expect("hello 3 auth web pass\r\n", wrong)
	c.expect("get\r\n", noAuth)
	c.expect("auth \"pass of default\"\r\n", "+OK")
	c.expect("incr\r\n", ":1")
	c.expect(fmt.Sprintf("*2\r\n$4\r\nsize\r\n$%d\r\n%s\r\n", len(large), large), fmt.Sprint(":", len(large)))
	c.expect("auth nobody x\r\n", wrong)
	c.expect("incr\r\n", ":2") // a failed AUTH keeps the current user
	c.expect("auth reader \"pass of reader\"\r\n", "+OK")
	const noPermission = "-NOPERM User reader has no permissions to run the 'incr' command"
	c.expect("get\r\nincr\r\nget\r\n", ":2", noPermission, ":2")
	c.expect("multi\r\nget\r\nincr\r\nexec\r\n", "+OK", "+QUEUED", noPermission,
		"-EXECABORT Transaction discarded because of previous errors.")
	c.expect("multi\r\nget\r\nexec\r\n", "+OK", "+QUEUED", "*1", ":2")
	c.expect("reset\r\nget\r\n", "+RESET", noAuth)
	c.expect("quit\r\n", "+OK")
	c.expectEnd()

	c = dial(t, cfg)
	c.expect("hello 3 auth web \"pass of web\" setname me\r\n", "%7")
	c.send("client info\r\nquit\r\n")
	for !strings.Contains(c.line(), " user=web ") {
	}

	c = dial(t, cfg)
	c.expect(strings.Repeat("auth web x\r\n", 6), wrong, wrong, wrong, wrong, wrong)
	c.expectEnd()
}

// The binary protocol reports every authentication and authorization failure with the status Refused.
func TestBinaryClientsAuthenticate(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		cfg, _ := openWithAuth(t, counterService)
		address := cfg.Self().Client
		as := func(user, password string) *client.Client {
			return openClientWith(t, client.Options{Addresses: []string{address}, User: user, Password: password, Timeout: waitMax})
		}
		for _, c := range []struct{ user, password, read, write string }{
			{"", "", "NOAUTH", "NOAUTH"}, {"web", "x", "WRONGPASS", "WRONGPASS"}, {"", "x", "WRONGPASS", "WRONGPASS"},
			{"reader", "pass of reader", "", "NOPERM"}, {"", "pass of default", "", ""}, {"web", "pass of web", "", ""},
		} {
			as := as(c.user, c.password)
			_, readErr := as.Read(t.Context(), client.Command("get"))
			_, writeErr := as.Write(t.Context(), client.Command("incr"))
			session, sessionErr := as.OpenSession(t.Context())
			if sessionErr == nil {
				sessionErr = session.Close(t.Context())
			}
			for _, got := range []struct {
				what string
				err  error
				want string
			}{{"read", readErr, c.read}, {"write", writeErr, c.write}, {"session", sessionErr, c.write}} {
				code := ""
				if e, ok := errors.AsType[*statemachine.Error](got.err); ok {
					code = e.Code()
				}
				if code != got.want || errors.Is(got.err, client.ErrRefused) != (got.want != "") {
					t.Errorf("%s as %q with %q: %v, want %q", got.what, c.user, c.password, got.err, got.want)
				}
			}
		}

		if r := frames(t, address).do(wire.LeaderProbe(0, 1)); r.Status != wire.NoGroup {
			t.Errorf("a leader probe without a login: %v %q", r.Status, r.Payload)
		}

		// Requests that are pipelined behind a failed login are rejected with the login's error.
		f := frames(t, address)
		for range 5 {
			f.send(wire.Login(1, "web", "x"))
			f.send(wire.Frame{ID: 2, Kind: wire.Write, Payload: client.Command("incr")})
		}
		for i := range 9 {
			if r := f.receive(); r.Status != wire.Refused || !strings.HasPrefix(string(r.Payload), "WRONGPASS") {
				t.Errorf("response %d = %v %s, want WRONGPASS", i, r.Status, r.Payload)
			}
		}
		if _, err := f.in.ReadByte(); err == nil {
			t.Error("the connection is still open after five wrong passwords")
		}
	})
}

// Clients can be given a password before the servers require one.
func TestServerWithoutUsersIgnoresPassword(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		_, cfg := open(t, counterService, "")
		c := openClientWith(t, client.Options{Addresses: []string{cfg.Self().Client}, Password: "x", Timeout: waitMax})
		if r, err := c.Write(t.Context(), client.Command("incr")); string(r.Answer) != ":1\r\n" || err != nil {
			t.Errorf("Write = %q, %v; want :1", r.Answer, err)
		}
	})
}

// logBuffer is a log destination that is safe for concurrent use.
type logBuffer struct {
	sync.Mutex
	text strings.Builder
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.Lock()
	defer b.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) String() string {
	b.Lock()
	defer b.Unlock()
	return b.text.String()
}

func TestAccessOverHTTP(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		cfg, log := anyPort(t), new(logBuffer)
		cfg.Access.Users = filepath.Join(t.TempDir(), "users.toml")
		writeUsers(t, cfg.Access.Users, "reader", "web", "ops")
		s := openWith(t, cfg, seatsService(), server.Options{Logger: slog.New(slog.NewTextHandler(log, nil))})
		admin, typed := "http://"+s.AdminAddr().String(), "http://"+s.HTTPAddr().String()

		const nobody, wrong, token = "", "web:x", "Bearer"
		type codes = map[string]int // the expected status for each caller
		for _, c := range []struct {
			method, url, body string
			codes             codes
		}{
			{"GET", admin + "/healthz", "", codes{nobody: 200, wrong: 200}},
			{"GET", admin + "/readyz", "", codes{nobody: 200}},
			{"GET", admin + "/status", "", codes{nobody: 401, wrong: 401, "reader": 200, "web": 200, "ops": 200, token: 200}},
			{"GET", admin + "/metrics", "", codes{nobody: 401, wrong: 401, "reader": 200}},
			{"GET", admin + "/v1/status", "", codes{nobody: 401, wrong: 401, "reader": 200}},
			{"GET", admin + "/debug/pprof/cmdline", "", codes{nobody: 401, "reader": 403, "web": 403, "ops": 200}},
			{"GET", admin + "/%64ebug/pprof/heap", "", codes{"reader": 403, "ops": 200}},
			{"GET", admin + "/nothing", "", codes{nobody: 401, "reader": 404}},
			{"POST", admin + "/healthz", "", codes{nobody: 401, "web": 403}},
			{"POST", admin + "/v1/snapshots", "{}",
				codes{nobody: 401, wrong: 401, "reader": 403, "web": 403, "ops": 200, token: 200}},
			{"POST", typed + "/reserve", `{"seat": "1A", "who": "ann", "for": "1m"}`,
				codes{nobody: 401, wrong: 401, "reader": 403, "web": 200, token: 200}},
			{"GET", typed + "/holder?seat=1A", "", codes{nobody: 401, "reader": 200, "web": 200}},
			{"GET", typed + "/nothing", "", codes{nobody: 401, "reader": 404}},
		} {
			for who, want := range c.codes {
				request, err := http.NewRequest(c.method, c.url, strings.NewReader(c.body))
				if err != nil {
					t.Fatal(err)
				}
				request.Header.Set("Content-Type", "application/json")
				switch who {
				case nobody:
				case wrong:
					request.SetBasicAuth("web", "x")
				case token:
					request.Header.Set("Authorization", "Bearer "+opsToken)
				default:
					request.SetBasicAuth(who, "pass of "+who)
				}
				if status, body := do(t, request); status != want {
					t.Errorf("%s %s as %q: %d, want %d: %s", c.method, c.url, who, status, want, body)
				}
			}
		}

		request, err := http.NewRequest("GET", admin+"/metrics", nil)
		if err != nil {
			t.Fatal(err)
		}
		request.Header.Set("Authorization", "Bearer "+opsToken)
		_, metrics := do(t, request)
		for _, want := range []string{`{port="admin",reason="unauthenticated"} 7`, `{port="admin",reason="wrong_secret"} 4`,
			`{port="admin",reason="role"} 6`, `{port="http",reason="role"} 1`} {
			if !strings.Contains(metrics, "\nconnect_access_denied_total"+want+"\n") {
				t.Errorf("no %s in /metrics", want)
			}
		}
		for _, secret := range []string{"pass of", opsToken, "pbkdf2", "sha256:"} {
			if strings.Contains(log.String()+metrics, secret) {
				t.Errorf("%q is in the log or in the metrics:\n%s", secret, log)
			}
		}
		if n := strings.Count(log.String(), "access refused"); n == 0 || n > 1+int(time.Since(s.Begun()).Seconds()) {
			t.Errorf("logged %d access denials, want at least 1 and at most 1 per second:\n%s", n, log)
		}
		if _, err := seats.Holder.Call(t.Context(), s, "1A"); err != nil {
			t.Errorf("in-process call: %v", err)
		}
	})
}

// Changes to the users file also apply to open connections.
func TestUsersChangeWhileClientsAreConnected(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		cfg, path := openWithAuth(t, counterService)
		web, ops := dial(t, cfg), dial(t, cfg)
		web.expect("auth web \"pass of web\"\r\nincr\r\n", "+OK", ":1")
		ops.expect("auth ops \"pass of ops\"\r\nget\r\n", "+OK", ":1")
		web.expect("multi\r\nincr\r\n", "+OK", "+QUEUED")
		anonymous, other := dial(t, cfg), dial(t, cfg)
		other.expect("auth web \"pass of web\"\r\n", "+OK")
		writeUsers(t, path, "ops")
		time.Sleep(usersReloadTime)
		other.expect("ping\r\n", "-NOAUTH Authentication required.")
		web.expect("exec\r\nauth ops \"pass of ops\"\r\nexec\r\nget\r\n", "-NOAUTH Authentication required.", "+OK",
			"-ERR EXEC without MULTI", ":1")
		ops.expect("get\r\n", ":1")
		anonymous.expect("auth web \"pass of web\"\r\n", "-WRONGPASS invalid username-password pair or user is disabled.")
	})
}

// openAuthClient opens a server with users, and a client of the user web. path is the users file.
func openAuthClient(t *testing.T) (c *client.Client, path string) {
	t.Helper()
	cfg, path := openWithAuth(t, counterService)
	c = openClientWith(t, client.Options{Addresses: []string{cfg.Self().Client}, User: "web", Password: "pass of web",
		Timeout: waitMax})
	return c, path
}

// TestBinaryClientsLogInAgain removes a user and adds it again. The client must log in again by itself.
func TestBinaryClientsLogInAgain(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c, path := openAuthClient(t)
		for _, users := range [][]string{{"ops", "web"}, {"ops"}, {"ops", "web"}} {
			writeUsers(t, path, users...)
			time.Sleep(usersReloadTime)
			_, err := c.Write(t.Context(), client.Command("incr"))
			if userExists := len(users) == 2; userExists && err != nil || !userExists && !errors.Is(err, client.ErrRefused) {
				t.Fatalf("with the users %v: %v", users, err)
			}
		}
	})
}

// TestRejectedWritesAreDefinite removes a user during concurrent writes. They must fail with ErrRefused, not ErrUnknown.
func TestRejectedWritesAreDefinite(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c, path := openAuthClient(t)
		if _, err := c.Write(t.Context(), client.Command("incr")); err != nil {
			t.Fatal(err)
		}
		writeUsers(t, path, "ops")
		var writers sync.WaitGroup
		for range 20 {
			writers.Go(func() {
				for rejected := 0; rejected < 10; {
					_, err := c.Write(t.Context(), client.Command("incr"))
					if errors.Is(err, client.ErrRefused) {
						rejected++
					} else if err != nil {
						t.Errorf("after %d rejections: %v", rejected, err)
						return
					} else {
						time.Sleep(20 * time.Millisecond) // each write costs a real fsync
					}
				}
			})
		}
		writers.Wait()
	})
}

func TestOpenFailsWithoutUsersFile(t *testing.T) {
	t.Parallel()
	cfg := anyPort(t)
	cfg.Access.Users = filepath.Join(t.TempDir(), "users.toml")
	_, err := server.Open(cfg, counterService(), nil)
	if _, isConfig := errors.AsType[*config.Error](err); !isConfig {
		t.Errorf("Open = %v, want a config error", err)
	}
	if entries, _ := os.ReadDir(cfg.Node.Data); len(entries) > 0 {
		t.Errorf("data directory contains %v, want it empty", entries)
	}
}

// Nodes authenticate to each other to build the status page, and to proxy for a node that has lost its directory.
func TestNodesAuthenticateToEachOther(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		configs := threeConfigs(t)
		path := filepath.Join(t.TempDir(), "users.toml")
		writeUsers(t, path, "reader", "web", "ops")
		var servers []*server.Server
		for _, cfg := range configs {
			cfg.Access.Users = path
			servers = append(servers, serve(t, cfg, counterService))
		}
		for _, s := range servers {
			awaitReady(t, s)
		}
		// as sends a GET request with the user's password.
		as := func(user string, cfg *config.Config, path string, into any) {
			t.Helper()
			request, err := http.NewRequest("GET", "http://"+cfg.Self().Admin+path, nil)
			if err != nil {
				t.Fatal(err)
			}
			request.SetBasicAuth(user, "pass of "+user)
			if status, body := do(t, request); status != http.StatusOK || json.Unmarshal([]byte(body), into) != nil {
				t.Fatalf("%s: %d %s", path, status, body)
			}
		}
		settle()
		var seen overview.Cluster
		if as("reader", configs[0], "/v1/cluster", &seen); len(seen.Members) != len(configs) || seen.Verdict != "" {
			t.Errorf("overview on node 1 = %+v, want all members healthy", seen)
		}

		lost := configs[2]
		await(t, "the member's incarnation is registered", func() bool {
			var status admin.Status
			as("reader", configs[0], "/v1/status", &status)
			m, _ := status.Groups[0].Membership.Find(lost.Node.ID)
			return m.Incarnation != 0
		})
		closeServer(t, servers[2])
		if err := os.RemoveAll(lost.Node.Data); err != nil {
			t.Fatal(err)
		}
		t.Setenv("CONNECT_TOKEN", opsToken)
		serve(t, lost, counterService)
		var c *rawClient
		await(t, "a member serves the client", func() bool {
			c = dial(t, lost)
			c.expect("auth web \"pass of web\"\r\n", "+OK")
			c.send("get\r\n")
			return c.line() == ":0"
		})
		c.expect("incr\r\n", ":1") // not retried, because a retry could increment twice
	})
}
