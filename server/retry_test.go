package server_test

import (
	"strconv"
	"testing"

	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// tail is a service that stores an append-only list of lines. "after n" returns line n+1, and "after now" blocks until a line is appended.
type tail struct {
	answering[any]
	lines []string
}

func (l *tail) Apply(_ statemachine.Meta, c server.Command) (any, error) {
	l.lines = append(l.lines, c.Arg(0))
	return len(l.lines), nil
}

func (l *tail) Query(c server.Command) (any, error) {
	wouldBlock := server.WouldBlock(0, "never", "log")
	switch seen, _ := strconv.Atoi(c.Arg(0)); {
	case c.Arg(0) == "now":
		return nil, server.RetryWith(wouldBlock, strconv.Itoa(len(l.lines)))
	case c.Arg(0) == "bad-arity":
		return nil, server.RetryWith(wouldBlock)
	case seen < len(l.lines):
		return server.Map{seen, server.Simple(l.lines[seen])}, nil
	}
	return nil, wouldBlock
}

func (l *tail) Version(string) uint64 { return uint64(len(l.lines)) }

func TestRetryWithRewrittenArguments(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s, cfg := open(t, func() server.Service {
			return server.RESP(new(tail), server.Write("add", 2), server.Read("after", 2).Waits())
		}, "")
		awaitReady(t, s)
		c := dial(t, cfg)
		c.expect("add old\r\n", ":1")
		first, second := waitWith(t, cfg, "after now"), waitWith(t, cfg, "after now")
		c.expect("multi\r\nadd new\r\nadd newer\r\nafter now\r\nexec\r\n", "+OK", "+QUEUED", "+QUEUED", "+QUEUED", "*3", ":2", ":3", "$5", "never")
		first.expect("", "*2", ":1", "+new")
		second.expect("", "*2", ":1", "+new")
		c.expect("after bad-arity\r\n", "-ERR the service would retry 'after' with 0 arguments, which its arity does not allow")
	})
}
