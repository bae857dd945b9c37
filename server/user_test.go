package server_test

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

type signed struct {
	User string `connect:"user"`
	Text string
}

func (s signed) Validate() error {
	if s.User == "web" && s.Text == "forbidden" {
		return errors.New("forbidden for web")
	}
	return nil
}

var (
	sign = statemachine.Write("sign", func(_ *account, _ statemachine.Meta, s signed) (string, error) {
		return s.User + ":" + s.Text, nil
	})
	whoami = statemachine.Read("whoami", func(_ *account, s signed) (string, error) { return s.User + ":" + s.Text, nil })
)

// openWithUsers opens a single node with the users "web" and "ops".
func openWithUsers(t *testing.T, service server.Service) *server.Server {
	cfg := anyPort(t)
	cfg.Access.Users = filepath.Join(t.TempDir(), "users.toml")
	writeUsers(t, cfg.Access.Users, "web", "ops")
	return openWith(t, cfg, service, server.Options{})
}

const (
	authorizeWeb = "Authorization: Basic d2ViOnBhc3Mgb2Ygd2Vi" // web:pass of web
	authorizeOps = "Authorization: Bearer " + opsToken
)

func TestUserArgument(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		service := server.Typed(newAccount, sign, whoami)
		s := openWithUsers(t, service)
		address, claimed := s.ClientAddr().String(), signed{User: "ann", Text: "a"}

		web := newWebUser(t, s, nil, authorizeWeb)
		web.start("POST", "/sign", `{"user":"ann","text":"a"}`)().expect(200, `"web:a"`)
		web.start("POST", "/sign", `{"text":"forbidden"}`)().expect(400, "forbidden for web")
		web.start("GET", "/whoami?user=ann", "")().expect(200, `"web:"`)
		web.start("GET", "/whoami", "", "Accept: text/event-stream")().expectResult(`"web:"`)
		newWebUser(t, s, nil, authorizeOps).start("GET", "/whoami", "", "Accept: text/event-stream")().expectResult(`"ops:"`)

		redis := dialAt(t, address)
		redis.expect("auth web \"pass of web\"\r\nsign a\r\n", "+OK", "$5", "web:a")
		redis.expect("multi\r\nsign a\r\nwhoami b\r\nexec\r\n", "+OK", "+QUEUED", "+QUEUED", "*2", "$5", "web:a", "$5", "web:b")

		remote := openClientWith(t, client.Options{Addresses: []string{address}, User: "web", Password: "pass of web", Timeout: waitMax})
		anonymous := openClient(t, openTyped(t, service, server.Options{}).ClientAddr().String())
		for want, caller := range map[string]statemachine.Caller{"web:a": remote, "ann:a": s, ":a": anonymous} {
			for _, command := range []*statemachine.Command[*account, signed, string]{sign, whoami} {
				if got, err := command.Call(t.Context(), caller, claimed); got != want || err != nil {
					t.Errorf("%s: got %q, %v, want %q", typed.DeclarationOf(command).Name, got, err, want)
				}
			}
		}

		f := frames(t, address)
		expect := func(request wire.Frame, want string) {
			t.Helper()
			if got := f.do(request).Payload; !strings.Contains(string(got), want) {
				t.Errorf("got %q, want %q", got, want)
			}
		}
		read, _ := whoami.With(claimed)
		f.do(wire.Login(1, "web", "pass of web"))
		expect(wire.Frame{ID: 2, Kind: wire.Write, Payload: client.Command("sign", "a")}, "web:a")
		expect(wire.Frame{ID: 3, Kind: wire.Watch, Payload: read.Command}, "web:a")
		expect(wire.Login(4, "ops", "pass of ops"), "cancel the watches")
	})
}
