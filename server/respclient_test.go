package server_test

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/example/seats/seats"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// shapes returns a value of each RESP type.
type shapes struct{ answering[any] }

func (shapes) Query(c server.Command) (any, error) {
	return map[string]any{"map": map[string]bool{"a": true}, "set": map[string]struct{}{"a": {}}, "double": 0.5,
		"null": nil, "text": server.Verbatim("hi")}[c.Arg(0)], nil
}

func (s shapes) Apply(_ statemachine.Meta, c server.Command) (any, error) { return s.Query(c) }

func shapesService() server.Service {
	return server.RESP(shapes{}, server.Read("shape", 2).Keys(1, 1, 1).Doc("name [more...]", "Shows a value."),
		server.Write("make", 2))
}

// HELLO selects the protocol version of all later replies.
func TestHello(t *testing.T) {
	t.Parallel()
	_, cfg := open(t, shapesService, "")
	c := dial(t, cfg)
	for _, s := range []struct {
		send string
		want []string
	}{
		{"hello x", []string{"-ERR Protocol version is not an integer or out of range"}},
		{"hello 1", []string{"-NOPROTO unsupported protocol version"}},
		{"hello 3 setname", []string{"-ERR Syntax error in HELLO option 'setname'"}},
		{"hello 3 setname me auth someone x", []string{"-WRONGPASS invalid username-password pair or user is disabled."}},
		{`hello 3 setname "m e"`, []string{"-ERR Client names cannot contain spaces, newlines or special characters."}},
		{"client getname", []string{"$-1"}}, // a rejected HELLO sets nothing
		{"shape map", []string{"*2", "$1", "a", ":1"}},
		{"make set", []string{"*1", "$1", "a"}},
		{"hello 3 AUTH default x SETNAME me", []string{"%7", "$6", "server", "$7", "connect", "$7", "version", "$6", "7.0.15",
			"$5", "proto", ":3", "$2", "id", ":1", "$4", "mode", "$10", "standalone",
			"$4", "role", "$6", "master", "$7", "modules",
			"*0"}},
		{"client getname", []string{"$2", "me"}},
		{"shape map", []string{"%1", "$1", "a", "#t"}},
		{"make map", []string{"%1", "$1", "a", "#t"}},
		{"make set", []string{"~1", "$1", "a"}},
		{"make double", []string{",0.5"}},
		{"make null", []string{"_"}},
		{"make text", []string{"=6", "txt:hi"}},
		{"make text more", []string{"-ERR wrong number of arguments for 'make' command"}},
		{"hello", []string{"%7"}},
	} {
		c.expect(s.send+"\r\n", s.want...)
	}
	d := dial(t, cfg)
	d.expect("hello 3\r\nclient setname you\r\nreset\r\nclient getname\r\nmake double\r\n", "%7")
	for d.line() != "+RESET" {
	}
	if got := d.line(); got != "$-1" {
		t.Errorf("name after RESET = %q, want null", got)
	}
	d.expect("", "$3", "0.5")
}

// These are the commands that client libraries and interactive users send when they connect.
func TestClientCommands(t *testing.T) {
	t.Parallel()
	_, cfg := open(t, shapesService, "")
	c := dial(t, cfg)
	for _, s := range []struct {
		send string
		want []string
	}{
		{"client setname x", []string{"+OK"}},
		{"client getname", []string{"$1", "x"}},
		{"client setinfo lib-name go", []string{"+OK"}},
		{"client setinfo nosuch go", []string{"-ERR Unrecognized option 'nosuch'"}},
		{"client no-evict on", []string{"+OK"}},
		{"client tracking on", []string{"-ERR this service does not track key changes: only OFF and " +
			"ON OPTIN (with RESP3) are supported"}},
		{"auth x", []string{"-ERR AUTH <password> called without any password configured for the default user. " +
			"Are you sure your configuration is correct?"}},
		{"auth default x", []string{"+OK"}},
		{"auth someone x", []string{"-WRONGPASS invalid username-password pair or user is disabled."}},
		{"command count", []string{":24"}},
		{"command info nosuch", []string{"*1", "*-1"}},
		{"command info SHAPE", []string{"*1", "*10", "$5", "shape", ":2", "*1", "+readonly", ":1", ":1", ":1",
			"*0", "*0", "*0", "*0"}},
		{"command getkeys shape a", []string{"*1", "$1", "a"}},
		{"command getkeys make a", []string{"-ERR The command has no key arguments"}},
		{"command getkeys nosuch a", []string{"-ERR Invalid command specified"}},
		{"command docs make", []string{"*2", "$4", "make", "*6", "$7", "summary", "$0", "", "$5", "since",
			"$5", "1.0.0", "$5", "group",
			"$7", "generic"}},
		{"config get nosuch", []string{"*0"}},
		{"config get save appendonl?", []string{"*4", "$10", "appendonly", "$3", "yes", "$4", "save", "$0", ""}},
		{"config got save", []string{"-ERR unknown subcommand 'got'"}},
		{"config get", []string{"-ERR wrong number of arguments for 'config|get' command"}},
		{"config set save 1", []string{"-ERR only CONFIG GET is supported: edit the cluster file to change the configuration"}},
		{"info cluster", []string{"$30", "# Cluster", "cluster_enabled:0", ""}},
	} {
		c.expect(s.send+"\r\n", s.want...)
	}
	c.send("info\r\nclient info\r\nquit\r\n")
	all, err := io.ReadAll(c.in)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"redis_version:7.0.15\r\n", "redis_mode:standalone\r\n", "role:master\r\n",
		"connected_clients:1\r\n",
		"loading:0\r\n", " name=x ", " lib-name=go "} {
		if !strings.Contains(string(all), want) {
			t.Errorf("no %q in %q", want, all)
		}
	}
}

// COMMAND DOCS returns the argument names, which redis-cli shows as hints.
func TestDocsOfTypedCommands(t *testing.T) {
	t.Parallel()
	s := openTyped(t, seatsService(), server.Options{})
	c := dialAt(t, s.ClientAddr().String())
	c.send("command docs " + typed.DeclarationOf(seats.Reserve).Name + "\r\nquit\r\n")
	all, err := io.ReadAll(c.in)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"$12\r\ndisplay_text\r\n$4\r\nseat\r\n", "$12\r\ndisplay_text\r\n$3\r\nwho\r\n"} {
		if !strings.Contains(string(all), want) {
			t.Errorf("no %q in %q", want, all)
		}
	}
}

// If the service does not track keys, each cacheable reply is immediately followed by an invalidation.
func TestCachedRepliesAreInvalidatedImmediately(t *testing.T) {
	t.Parallel()
	_, cfg := open(t, shapesService, "")
	c := dial(t, cfg)
	c.send("hello 3\r\nclient tracking on optin\r\n")
	for c.line() != "+OK" {
	}
	invalidate := []string{">2", "$10", "invalidate", "_"}
	c.expect("shape double\r\nclient caching yes\r\nshape double\r\nshape null\r\n",
		append([]string{",0.5", "+OK", ",0.5"}, append(invalidate, "_")...)...)
	c.expect("client caching yes\r\nmulti\r\nshape double\r\nexec\r\nshape null\r\n",
		append([]string{"+OK", "+OK", "+QUEUED", "*1", ",0.5"}, append(invalidate, "_")...)...)
	c.expect("client caching yes\r\nclient caching yes\r\nclient getname\r\nshape double\r\nshape null\r\n",
		append([]string{"+OK", "+OK", "_", ",0.5"}, append(invalidate, "_")...)...)
	c.send("hello 2\r\nping\r\n") // RESP2 has no push messages
	for c.line() != "+PONG" {
	}
	c.expect("client caching yes\r\n",
		"-ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.")
}

// databases returns the database of each command.
type databases struct{ answering[int] }

func (databases) Query(c server.Command) (int, error)                      { return c.Database(), nil }
func (databases) Apply(_ statemachine.Meta, c server.Command) (int, error) { return c.Database(), nil }

// SELECT switches between the service's databases, also within a transaction.
func TestDatabases(t *testing.T) {
	t.Parallel()
	_, cfg := open(t, func() server.Service {
		return server.RESP(databases{}, server.Write("set", 1), server.Read("get", 1)).WithDatabases(16)
	}, "")
	steps(t, cfg, []step{
		{"get", ":0"},
		{"select 1", "+OK"},
		{"get", ":1"},
		{"set", ":1"},
		{"select 16", "-ERR DB index is out of range"},
		{"select x", "-ERR invalid DB index"},
		{"multi", "+OK"},
		{"set", "+QUEUED"},
		{"select 15", "+QUEUED"},
		{"get", "+QUEUED"},
		{"discard", "+OK"},
		{"set", ":1"},
		{"multi", "+OK"},
		{"set", "+QUEUED"},
		{"select 15", "+QUEUED"},
		{"get", "+QUEUED"},
		{"exec", "*3 :1 +OK :15"},
		{"set", ":15"},
		{"config get databases", "*2 $9 databases $2 16"},
	})
	_, err := server.Open(cfg, seatsService().WithDatabases(2), nil)
	if err == nil || !strings.Contains(err.Error(), "requires a RESP service") {
		t.Errorf("Open of a typed service with databases = %v, want an error", err)
	}
}

// Check validates arguments before the command is proposed.
func TestCheckRunsBeforePropose(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s, cfg := open(t, func() server.Service {
			return server.RESP(new(counter), server.Write("size", 2).Check(func(c server.Command) error {
				if c.Arg(0) == "panic" {
					panic("as asked")
				}
				if c.Arg(0) != "good" {
					return statemachine.NewError("BAD", "want good")
				}
				return nil
			}))
		}, "")
		dial(t, cfg).expect("size bad\r\nsize panic\r\nsize good\r\nmulti\r\nsize bad\r\nexec\r\n", "-BAD want good",
			"-ERR the service panicked while checking the arguments of 'size': as asked", ":4",
			"+OK", "-BAD want good", aborted)
		c := openClient(t, s.ClientAddr().String())
		_, err := c.Write(t.Context(), client.Command("size", "bad"))
		if err == nil || !strings.Contains(err.Error(), "want good") {
			t.Errorf("Go client: Write = %v, want the error from Check", err)
		}
	})
}

// One command has 70,000 arguments, like a bulk delete.
func TestCommandWithManyArguments(t *testing.T) {
	t.Parallel()
	_, cfg := open(t, counterService, "")
	const args = 70_000
	command := fmt.Sprintf("*%d\r\n$4\r\nsize\r\n%s", args+1, strings.Repeat("$2\r\nxx\r\n", args))
	dial(t, cfg).expect(command, fmt.Sprint(":", 2*args))
}
