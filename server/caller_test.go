package server_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// room tracks the callers that have entered, until they disconnect.
type room struct {
	answering[server.Simple]
	guests      []server.Caller
	disconnects int
}

func (r *room) Apply(_ statemachine.Meta, c server.Command) (server.Simple, error) {
	if c.Name() == "enter" {
		r.guests = append(r.guests, c.Caller())
		return server.Simple("in:" + c.Connection()), nil
	}
	r.disconnects++
	for i, guest := range r.guests {
		if guest.Connection == c.Caller().Connection {
			r.guests[i] = server.Caller{User: "left"}
		}
	}
	return "", nil
}

func (r *room) Query(server.Command) (server.Simple, error) {
	var names []string
	for _, guest := range r.guests {
		names = append(names, guest.User+"/"+guest.Name)
	}
	return server.Simple(strings.Join(names, ",") + strings.Repeat("!", r.disconnects)), nil
}

func TestCallerIdentityAndOnDisconnect(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		cfg := anyPort(t)
		cfg.Members[0].HTTP = ""
		cfg.Access.Users = filepath.Join(t.TempDir(), "users.toml")
		writeUsers(t, cfg.Access.Users, "ops")
		use := func(_ string, c server.Command) (string, any, error) { return c.Arg(0), server.Simple("OK"), nil }
		s := openWith(t, cfg, server.RESP(new(room), server.Write("enter", 1).WithCaller(), server.OnDisconnect("gone"),
			server.Read("guests", 1).WithCaller(), server.Connection("use", 2, use)), server.Options{})
		var clients [4]*rawClient
		for i := range clients {
			clients[i] = dialAt(t, s.ClientAddr().String())
			clients[i].expectFlat(`auth ops "pass of ops"`, "+OK")
		}
		ann, bob, readOnly, watcher := clients[0], clients[1], clients[2], clients[3]
		ann.expectFlat("client setname ann", "+OK")
		ann.expectFlat("use hall", "+OK")
		ann.expectFlat("enter", "+in:hall")
		bob.expectFlat("enter", "+in:")
		bob.expectFlat("gone", "-ERR unknown command 'gone', with args beginning with: ")

		c := openClientWith(t, client.Options{Addresses: []string{s.ClientAddr().String()}, User: "ops", Password: "pass of ops"})
		if _, err := c.Write(t.Context(), client.Command("enter")); err != nil {
			t.Fatal(err)
		}
		for _, forged := range [][]byte{client.Command("gone"), wire.AppendCommandWith(nil, wire.Setting{Text: "  root\n"}, "enter", nil)} {
			if _, err := c.Write(t.Context(), forged); !errors.Is(err, client.ErrRefused) {
				t.Errorf("Write(%q) = %v, want ErrRefused", forged, err)
			}
		}
		readOnly.expectFlat("guests", "+ops/ann,ops/,ops/")

		for _, closing := range []*rawClient{readOnly, ann} {
			closing.closeWrite()
			closing.expectEnd()
		}
		watcher.expectFlat("guests", "+left/,ops/,ops/!")
	})
}

// floors counts the disconnects in each database.
type floors struct {
	answering[server.Simple]
	disconnects [3]byte
}

func (f *floors) Apply(_ statemachine.Meta, c server.Command) (server.Simple, error) {
	if c.Name() == "gone" {
		f.disconnects[c.Database()]++
	}
	return "OK", nil
}

func (f *floors) Query(server.Command) (server.Simple, error) {
	return server.Simple(fmt.Sprint(f.disconnects)), nil
}

func TestOnDisconnectRunsInEachWrittenDatabase(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		service := server.RESP(new(floors), server.Write("enter", 1).WithCaller(), server.OnDisconnect("gone"), server.Read("ends", 1))
		cfg := anyPort(t)
		cfg.Members[0].HTTP = ""
		s := openWith(t, cfg, service.WithDatabases(3), server.Options{})
		guest := dialAt(t, s.ClientAddr().String())
		for _, command := range []string{"enter", "select 1", "enter", "enter", "select 2"} {
			guest.expectFlat(command, "+OK")
		}
		guest.closeWrite()
		guest.expectEnd()
		dialAt(t, s.ClientAddr().String()).expectFlat("ends", "+[1 1 0]")
	})
}
