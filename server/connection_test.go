package server_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// tenants responds to each command with its per-connection state.
type tenants struct{ answering[string] }

func (tenants) Query(c server.Command) (string, error) { return c.Connection(), nil }
func (tenants) Apply(_ statemachine.Meta, c server.Command) (string, error) {
	return c.Connection(), nil
}

func tenantsService() server.Service {
	use := func(before string, c server.Command) (string, any, error) {
		switch c.Arg(0) {
		case "panic":
			panic("as asked")
		case "nobody":
			return "", nil, errors.New("no such tenant")
		}
		return c.Arg(0), before, nil
	}
	loggedIn := func(c server.Command) error {
		if c.Connection() == "" {
			return statemachine.NewError("NOTENANT", "use a tenant first")
		}
		return nil
	}
	return server.RESP(tenants{}, server.Connection("use", 2, use), server.Write("set", 1).Check(loggedIn),
		server.Read("get", 1))
}

// The service stores a tenant for each connection.
func TestPerConnectionState(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s, cfg := open(t, tenantsService, "")
		steps(t, cfg, []step{
			{"set", "-NOTENANT use a tenant first"},
			{"get", "$0 _"},
			{"use ann", "$0 _"},
			{"set", "$3 ann"},
			{"use nobody", "-ERR no such tenant"},
			{"use panic", "-ERR the service panicked on 'use': as asked"},
			{"use", "-ERR wrong number of arguments for 'use' command"},
			{"use " + strings.Repeat("x", 1025), "-ERR per-connection state exceeds the limit of 1024 bytes"},
			{"get", "$3 ann"},
			{"multi", "+OK"},
			{"use bob", "-ERR Command not allowed inside a transaction"},
			{"discard", "+OK"},
			{"multi", "+OK"},
			{"set", "+QUEUED"},
			{"exec", "*1 $3 ann"},
			{"use bob", "$3 ann"},
			{"get", "$3 bob"},
			{"reset", "+RESET"},
			{"get", "$0 _"},
		})
		c := openClient(t, s.ClientAddr().String())
		if _, err := c.Write(t.Context(), client.Command("use", "ann")); !errors.Is(err, client.ErrRefused) {
			t.Errorf("connection command from the Go client: got %v, want ErrRefused", err)
		}
		forged := wire.AppendCommandWith(nil, wire.Setting{Text: "ann"}, "set", nil)
		if r, err := c.Write(t.Context(), forged); !errors.Is(err, client.ErrRefused) {
			t.Errorf("forged connection state: got %q, %v; want ErrRefused", r.Answer, err)
		}
	})
}
