package server_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

const aborted = "-EXECABORT Transaction discarded because of previous errors."

// inline and array are the two forms in which a command can be sent.
func inline(command string) string { return command + "\r\n" }

func array(command string) string { return string(resp.AppendCommand(nil, strings.Fields(command))) }

// step is a command and its answer: an error, or lines without spaces. An underline stands for a space,
// and alone for an empty line.
type step struct {
	send string
	want string
}

// steps sends commands one by one, and then all at once on another connection. %d in a command or an answer is the
// round.
func steps(t *testing.T, cfg *config.Config, all []step) {
	t.Helper()
	round := 0
	for _, form := range []func(string) string{inline, array} {
		for _, isPipelined := range []bool{false, true} {
			round++
			c, sent, answers := dial(t, cfg), "", []string(nil)
			for _, s := range all {
				send, want := strings.ReplaceAll(s.send, "%d", fmt.Sprint(round)), []string{s.want}
				if !strings.HasPrefix(s.want, "-") {
					want = strings.Fields(s.want)
				}
				for i := range want {
					want[i] = strings.TrimPrefix(strings.ReplaceAll(want[i], "_", " "), " ")
				}
				if !isPipelined {
					c.expect(form(send), want...)
					continue
				}
				sent, answers = sent+form(send), append(answers, want...)
			}
			if isPipelined {
				c.expect(sent, answers...)
			}
		}
	}
}

// TestTransactions sends transactions as clients do: a command at a time, and all at once. Each round has a counter of
// its own.
func TestTransactions(t *testing.T) {
	t.Parallel()
	_, cfg := open(t, namedCounters, "")
	steps(t, cfg, []step{
		{"incr n%d", ":1"},
		{"multi", "+OK"},
		{"incr n%d", "+QUEUED"},
		{"get n%d", "+QUEUED"},
		{"ping", "+QUEUED"},
		{"fail n%d", "+QUEUED"},
		{"incr n%d", "+QUEUED"},
		{"multi", "-ERR MULTI calls can not be nested"},
		{"watch n%d", "-ERR WATCH inside MULTI is not allowed"},
		{"get n%d", "+QUEUED"},
		{"exec", "*6 :2 :2 +PONG -ERR_it_failed :3 :3"},
		{"multi", "+OK"},
		{"incr n%d", "+QUEUED"},
		{"discard", "+OK"},
		{"get n%d", ":3"},
		{"multi", "+OK"},
		{"incr n%d", "+QUEUED"},
		{"incr", "-ERR wrong number of arguments for 'incr' command"},
		{"exec", aborted},
		{"multi", "+OK"},
		{"incr n%d", "+QUEUED"},
		{"nope", "-ERR unknown command 'nope', with args beginning with: "},
		{"exec", aborted},
		{"multi", "+OK"},
		{"incr n%d", "+QUEUED"},
		{"exec now", "-ERR wrong number of arguments for 'exec' command"},
		{"exec", aborted},
		{"multi", "+OK"},
		{"select 7", "-NOGROUP group 7 does not run on this node; not applied"},
		{"exec", aborted},
		{"multi", "+OK"},
		{"hello 3", "-ERR Command not allowed inside a transaction"},
		{"exec", aborted},
		{"multi", "+OK"},
		{"exec", "*0"},
		{"multi", "+OK"},
		{"echo hi", "+QUEUED"},
		{"exec", "*1 $2 hi"},
		{"multi now", "-ERR wrong number of arguments for 'multi' command"},
		{"exec", "-ERR EXEC without MULTI"},
		{"discard", "-ERR DISCARD without MULTI"},
		{"unwatch", "+OK"},
		{"get n%d", ":3"},
	})
	c := dial(t, cfg)
	c.expect("multi\r\nincr n1\r\nquit\r\n", "+OK", "+QUEUED", "+OK")
	c.expectEnd()
	dial(t, cfg).expect("get n1\r\n", ":3")
}

// TestPanicInATransaction has a read that panics. The answer says that the log tells more.
func TestPanicInATransaction(t *testing.T) {
	t.Parallel()
	cfg, err := config.Load(writeConfig(t, t.TempDir(), ""), config.Overrides{})
	if err != nil {
		t.Fatal(err)
	}
	var logged bytes.Buffer // read when the server has ended
	s, err := server.Open(cfg, namedCounters(), slog.New(slog.NewTextHandler(&logged, nil)))
	if err != nil {
		t.Fatal(err)
	}
	dial(t, cfg).expect("multi\r\nincr n\r\nget panic\r\nexec\r\n", "+OK", "+QUEUED", "+QUEUED", "*2", ":1",
		"-ERR the service panicked on this read, see the node's log")
	closeServer(t, s)
	if text := logged.String(); !strings.Contains(text, "as asked") || !strings.Contains(text, "(*counters).Query") {
		t.Errorf("the log does not tell of the panic:\n%s", text)
	}
}

// TestWatch has keys that change, and keys that do not, between WATCH and EXEC. The service tells the versions of its
// keys.
func TestWatch(t *testing.T) {
	t.Parallel()
	_, cfg := open(t, namedCounters, "")
	steps(t, cfg, []step{
		{"watch n%d", "+OK"},
		{"incr other%d", ":1"},
		{"multi", "+OK"},
		{"incr n%d", "+QUEUED"},
		{"exec", "*1 :1"},
		{"watch other%d n%d", "+OK"},
		{"incr n%d", ":2"},
		{"multi", "+OK"},
		{"incr n%d", "+QUEUED"},
		{"exec", "*-1"},
		{"multi", "+OK"},
		{"incr n%d", "+QUEUED"},
		{"exec", "*1 :3"}, // EXEC has forgotten the keys
		{"watch n%d", "+OK"},
		{"incr n%d", ":4"},
		{"unwatch", "+OK"},
		{"multi", "+OK"},
		{"exec", "*0"},
		{"watch n%d", "+OK"},
		{"incr n%d", ":5"},
		{"multi", "+OK"},
		{"discard", "+OK"},
		{"multi", "+OK"},
		{"get n%d", "+QUEUED"},
		{"exec", "*1 :5"},
		{"watch n%d", "+OK"},
		{"incr n%d", ":6"},
		{"multi", "+OK"},
		{"exec", "*-1"},
		{"watch", "-ERR wrong number of arguments for 'watch' command"},
	})
}

// TestWatchedKeysAreBounded watches keys that no transaction has room for together.
func TestWatchedKeysAreBounded(t *testing.T) {
	t.Parallel()
	_, cfg := open(t, namedCounters, "[limits]\ncommand = \"1KiB\"\n")
	c, key := dial(t, cfg), strings.Repeat("x", 3000)
	c.expect("watch a"+key+"\r\nwatch b"+key+"\r\n", "+OK", "-TOOLARGE the command exceeds limits.command; not applied")
	c.expect("multi\r\nincr n\r\nexec\r\n", "+OK", "+QUEUED", "*1", ":1")
}

// TestWatchWithoutVersions has a service that cannot tell whether a key has changed: then any command counts.
func TestWatchWithoutVersions(t *testing.T) {
	t.Parallel()
	_, cfg := open(t, counterService, "")
	c, other := dial(t, cfg), dial(t, cfg)
	c.expect("incr\r\n", ":1") // follows the entries of a new group, which would abort a transaction too
	c.expect("watch n\r\nget\r\nmulti\r\nincr\r\nexec\r\n", "+OK", ":1", "+OK", "+QUEUED", "*1", ":2")
	c.expect("watch n\r\nget\r\n", "+OK", ":2")
	other.expect("incr\r\n", ":3")
	c.expect("multi\r\nincr\r\nexec\r\nget\r\n", "+OK", "+QUEUED", "*-1", ":3")
}

// TestTransactionsOfTypedCommands has typed commands, whose state is in memory and on disk.
func TestTransactionsOfTypedCommands(t *testing.T) {
	t.Parallel()
	memory := dialAt(t, openTyped(t, seatsService(), server.Options{}).ClientAddr().String())
	memory.expect("watch 1A\r\nmulti\r\nreserve 1A ann 1m\r\nreserve 1A bob 1m\r\nreserve 1A bob soon\r\nexec\r\n",
		"+OK", "+OK", "+QUEUED", "+QUEUED", "-ERR for = \"soon\": want a duration such as 1m30s", aborted)
	memory.expect("multi\r\nreserve 1A ann 1m\r\nreserve 1A bob 1m\r\nexec\r\n", "+OK", "+QUEUED", "+QUEUED", "*2", "*4",
		"$3", "who", "$3", "ann", "$5", "until")
	memory.line()
	memory.line()
	memory.expect("", "-TAKEN somebody else holds the seat")
	disk := dialAt(t, openNotes(t, anyPort(t)).ClientAddr().String())
	disk.expect("multi\r\nnote a\r\nnotes\r\nnote b\r\nexec\r\n",
		"+OK", "+QUEUED", "+QUEUED", "+QUEUED", "*3", ":1", ":1", ":2")
	disk.expect("watch x\r\nnotes\r\nmulti\r\nnote c\r\nexec\r\n", "+OK", ":2", "+OK", "+QUEUED", "*1", ":3")
	disk.expect("watch x\r\nnote d\r\nmulti\r\nnote e\r\nexec\r\nnotes\r\n", "+OK", ":4", "+OK", "+QUEUED", "*-1", ":4")
}

// TestWatchedCounterLosesNoIncrement has many clients read a counter and write what they make of it, as a transaction.
func TestWatchedCounterLosesNoIncrement(t *testing.T) {
	t.Parallel()
	_, cfg := open(t, namedCounters, "")
	const clients, each = 4, 25
	var all sync.WaitGroup
	for range clients {
		c := dial(t, cfg)
		all.Go(func() {
			for done := 0; done < each; {
				c.send("watch n\r\nget n\r\n")
				if ok := c.line(); ok != "+OK" {
					t.Errorf("watch: %q", ok)
					return
				}
				n := 0
				_, _ = fmt.Sscanf(c.line(), ":%d", &n)
				c.send(fmt.Sprintf("multi\r\nset n %d\r\nexec\r\n", n+1))
				c.line()
				c.line()
				if c.line() == "*1" {
					c.line()
					done++
				}
			}
		})
	}
	all.Wait()
	dial(t, cfg).expect("get n\r\n", fmt.Sprint(":", clients*each))
}

// TestServicesOwnTransactionCommands has services that declare commands of these names themselves.
func TestServicesOwnTransactionCommands(t *testing.T) {
	t.Parallel()
	own := func(names ...string) func() server.Service {
		return func() server.Service {
			specs := []server.CommandSpec{server.Write("incr", 1)}
			for _, name := range names {
				specs = append(specs, server.Write(name, 1))
			}
			return server.RESP(new(counter), specs...)
		}
	}
	_, all := open(t, own("multi", "exec", "discard", "watch"), "")
	dial(t, all).expect("multi\r\nincr\r\nexec\r\ndiscard\r\nwatch\r\n", ":1", ":2", ":3", ":4", ":5")
	_, ends := open(t, own("exec", "discard"), "")
	dial(t, ends).expect("exec\r\ndiscard\r\nmulti\r\nincr\r\ndiscard\r\nmulti\r\nincr\r\nexec\r\nexec\r\n",
		":1", ":2", "+OK", "+QUEUED", "+OK", "+OK", "+QUEUED", "*1", ":3", ":4")
}

// counters has a counter for each name, and tells their versions.
type counters struct{ n map[string]int64 }

func namedCounters() server.Service {
	return server.RESP(&counters{map[string]int64{}}, server.Write("incr", 2), server.Write("set", 3),
		server.Write("fail", 2), server.Read("get", 2))
}

func (c *counters) Apply(_ statemachine.Meta, command server.Command) (any, error) {
	name := command.Arg(0)
	switch command.Name() {
	case "fail":
		return nil, errors.New("it failed")
	case "set":
		n, err := strconv.ParseInt(command.Arg(1), 10, 64)
		c.n[name] = n
		return server.Simple("OK"), err
	}
	c.n[name]++
	return c.n[name], nil
}

func (c *counters) Query(command server.Command) (any, error) {
	if command.Arg(0) == "panic" {
		panic("as asked")
	}
	return c.n[command.Arg(0)], nil
}

func (c *counters) Version(name string) uint64 { return uint64(c.n[name]) }
func (c *counters) Snapshot(w io.Writer) error { return json.NewEncoder(w).Encode(c.n) }
func (c *counters) Restore(r io.Reader) error  { return json.NewDecoder(r).Decode(&c.n) }
