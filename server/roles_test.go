package server_test

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/state/txn"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// All sleeps in this file use the virtual clock.

type reportArgs struct {
	Text  string
	Roles []string `connect:"roles"`
}

func readRoles(_ *account, a reportArgs) (string, error) { return strings.Join(a.Roles, ","), nil }

func writeRoles(s *account, _ statemachine.Meta, a reportArgs) (string, error) {
	return readRoles(s, a)
}

var (
	myRoles     = statemachine.Read("myroles", readRoles)
	bill        = statemachine.Write("bill", writeRoles).Requires("billing")
	bills       = statemachine.Read("bills", func(*account, struct{}) (int, error) { return 7, nil }).Requires("billing")
	hiddenWrite = statemachine.Write("hiddenwrite", writeRoles).Internal()
	hiddenRead  = statemachine.Read("hiddenread", readRoles).Internal()
)

func rolesService() server.Service {
	return server.Typed(newAccount, myRoles, bill, bills, hiddenWrite, hiddenRead)
}

// openWithTenant opens a node with the users "ops" and "web". setRoles makes "web" a tenant with the given custom roles.
func openWithTenant(t *testing.T) (s *server.Server, setRoles func(list string)) {
	cfg := anyPort(t)
	cfg.Access.Users = filepath.Join(t.TempDir(), "users.toml")
	setRoles = func(list string) {
		text := testUsers["ops"] + strings.Replace(testUsers["web"], `"write"`, `"tenant"`, 1) + "roles = [" + list + "]\n"
		if err := os.WriteFile(cfg.Access.Users, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		time.Sleep(usersReloadTime)
	}
	setRoles(`"billing"`)
	return openWith(t, cfg, rolesService(), server.Options{}), setRoles
}

func clientAs(t *testing.T, s *server.Server, user string) *client.Client {
	return openClientWith(t, client.Options{Addresses: []string{s.ClientAddr().String()}, User: user, Password: "pass of " + user})
}

func redisAs(t *testing.T, s *server.Server, user string) *rawClient {
	c := dialAt(t, s.ClientAddr().String())
	c.expectFlat("auth "+user+` "pass of `+user+`"`, "+OK")
	return c
}

// expectForbidden sends a write and a read in every way that a client can.
func expectForbidden(t *testing.T, web webUser, redis *rawClient, c *client.Client, write, read string, requests ...statemachine.Request) {
	t.Helper()
	web.start("POST", "/"+write, "{}")().expect(403, "NOPERM")
	web.start("GET", "/"+strings.Fields(read)[0], "", acceptEvents)().expect(403, "NOPERM")
	redis.expectFlat(write+" a\n"+read+"\nsubscribe '"+read+"'", "-NOPERM…", "-NOPERM…", "-NOPERM…")
	redis.expectFlat("multi\n"+write+" a\nexec", "+OK", "-NOPERM…", "-EXECABORT…")
	for _, r := range append(requests, statemachine.Request{Command: client.Command(write, "a")}) {
		if _, err := c.Call(t.Context(), r); err == nil || !strings.Contains(err.Error(), "NOPERM") {
			t.Errorf("%q: got %v, want NOPERM", r.Command, err)
		}
		wrapped := txn.Txn{Parts: []txn.Part{{IsRead: r.IsRead, Command: r.Command}}}
		if _, err := c.Write(t.Context(), wrapped.Append(nil)); !errors.Is(err, client.ErrRefused) {
			t.Errorf("%q in an encoded transaction: %v", r.Command, err)
		}
		if r.IsRead {
			startConsumer(t, c.Stream(t.Context(), r, false)).expectLast(client.ErrRefused)
		}
	}
}

func TestRolesOnEveryPort(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s, setRoles := openWithTenant(t)
		web, redis, c := newWebUser(t, s, nil, authorizeWeb), redisAs(t, s, "web"), clientAs(t, s, "web")
		web.start("POST", "/bill", `{"roles":["admin"]}`)().expect(200, `"billing,tenant"`)
		web.start("GET", "/myroles?roles=admin", "")().expect(200, `"billing,tenant"`)
		web.start("GET", "/openapi.json", "")().expect(200, `"security":[{"password":["billing"]},{"token":["billing"]}]`)
		redis.expectFlat("bill a\nbill a admin", "billing,tenant", "-ERR wrong number…")
		withoutUsers := clientAs(t, openTyped(t, rolesService(), server.Options{}), "web")
		for want, caller := range map[string]statemachine.Caller{"billing,tenant": c, "admin": clientAs(t, s, "ops"), "": withoutUsers, "own": s} {
			if got, err := bill.Call(t.Context(), caller, reportArgs{Roles: []string{"own"}}); got != want || err != nil {
				t.Errorf("got %q, %v, want %q", got, err, want)
			}
		}

		operator := web
		operator.url = "http://" + s.AdminAddr().String()
		for _, path := range []string{"/", "/status", "/metrics", "/v1/events", "/debug/pprof/"} {
			operator.start("GET", path, "")().expect(403, "NOPERM")
		}

		setRoles("")
		write, _ := bill.With(reportArgs{Roles: []string{"billing"}})
		read, _ := bills.With(struct{}{})
		expectForbidden(t, web, redis, c, "bill", "bills", write, read)
	})
}

func TestInternalCommands(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		write, _ := hiddenWrite.With(reportArgs{})
		read, _ := hiddenRead.With(reportArgs{})
		for user, s := range map[string]*server.Server{
			"ops": openWithUsers(t, rolesService()), "default": openTyped(t, rolesService(), server.Options{}),
		} {
			web, redis := newWebUser(t, s, nil, authorizeOps), redisAs(t, s, user)
			expectForbidden(t, web, redis, clientAs(t, s, user), "hiddenwrite", "hiddenread a", write, read)
			if _, err := hiddenWrite.Call(t.Context(), s, reportArgs{}); err != nil {
				t.Error(err)
			}
			document, _ := io.ReadAll(web.start("GET", "/openapi.json", "")().lines)
			redis.send("command list\n")
			for _, list := range []string{string(document), redis.flatReply()} {
				if !strings.Contains(list, "bills") || strings.Contains(list, "hidden") || strings.Contains(list, `"roles"`) {
					t.Errorf("want only what clients can send, got %s", list)
				}
			}
		}
	})
}

func TestRolesChange(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s, setRoles := openWithTenant(t)
		web, c := newWebUser(t, s, nil, authorizeWeb), clientAs(t, s, "web")
		web.start("POST", "/bill", "{}", "Idempotency-Key: k")().expect(200, `"billing,tenant"`)
		transaction, subscriber := redisAs(t, s, "web"), redisAs(t, s, "web")
		transaction.expectFlat("multi\nbill a", "+OK", "+QUEUED")
		subscriber.expectFlat("subscribe bills", "…", "*3|message|bills|7")
		events := web.start("GET", "/myroles", "", acceptEvents)()
		events.expectResult(`"billing,tenant"`)
		startConsumer(t, myRoles.Watch(t.Context(), clientAs(t, s, "ops"), reportArgs{})).expect("admin", nil)
		roles, restricted := startConsumer(t, myRoles.Watch(t.Context(), c, reportArgs{})), startConsumer(t, bills.Watch(t.Context(), c, struct{}{}))
		roles.expect("billing,tenant", nil)
		restricted.expect(7, nil)

		setRoles(`"billing", "audit"`)
		web.start("POST", "/bill", "{}", "Idempotency-Key: k")().expect(200, `"billing,tenant"`)
		web.start("POST", "/bill", `{"text":"b"}`, "Idempotency-Key: k")().expect(422, "KEYREUSED")
		transaction.expectFlat("exec", "-NOPERM…")
		subscriber.expectFlat("", failureMessage("bills", "NOAUTH"))
		events.expectEnd("NOAUTH")
		roles.expect("audit,billing,tenant", nil)

		setRoles("")
		roles.expect("tenant", nil)
		restricted.expectLast(client.ErrRefused)
	})
}

func TestRolesOfAWatchDoNotSurviveALogin(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s := openWithUsers(t, rolesService())
		read, _ := bills.With(struct{}{})
		f := frames(t, s.ClientAddr().String())
		f.do(wire.Login(1, "ops", "pass of ops"))
		f.do(wire.Frame{ID: 2, Kind: wire.Watch, Payload: read.Command})
		expectSubscribers(t, s, 1)
		f.do(wire.Login(3, "web", "pass of web"))
		time.Sleep(usersReloadTime)
		expectSubscribers(t, s, 0)
	})
}
