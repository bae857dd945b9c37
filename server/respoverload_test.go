package server_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// Clients send incomplete large commands until the input budget is exhausted. The next large command is rejected, and its connection
// stays usable.
func TestLargeCommandIsRejectedWhenBudgetIsExhausted(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		const size = 900 << 10
		_, cfg := open(t, counterService, "[limits]\ninflight_bytes = \"1MiB\"\n")
		waitReady(t, cfg)
		partial := fmt.Sprintf("*2\r\n$4\r\nsize\r\n$%d\r\n%s", size, strings.Repeat("x", size-1))
		for range 20 {
			dial(t, cfg).send(partial)
		}
		settle()
		c := dial(t, cfg)
		c.send(partial)
		c.expect("x\r\nincr\r\n", "-OVERLOADED too many large commands are arriving; not applied, try again later", ":1")
	})
}

// A transaction that spans two groups is rejected before anything is applied.
func TestTransactionCannotSpanGroups(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s, cfg := open(t, func() server.Service {
			return server.RESPGroups(
				func(uint64) (statemachine.StateMachine[server.Command, any], error) { return new(counter), nil },
				server.Write("incr", 1), server.Read("get", 1))
		}, "")
		createGroup(t, s, openClient(t, cfg.Self().Client), 2)
		const rejected = "-ERR all commands and watched keys of a transaction must be in the same group; not applied"
		c := dial(t, cfg)
		c.expect("multi\r\nincr\r\nselect 2\r\nincr\r\nexec\r\nget\r\n", "+OK", "+QUEUED", rejected, "+QUEUED", aborted, ":0")
		c.expect("watch n\r\nselect 2\r\nwatch n\r\nmulti\r\nincr\r\nexec\r\nget\r\n",
			"+OK", "+OK", rejected, "+OK", "+QUEUED", rejected, ":0")
		c.expect("multi\r\nincr\r\nselect 2\r\nexec\r\nselect 1\r\nget\r\n",
			"+OK", "+QUEUED", "+QUEUED", "*2", ":1", "+OK", "+OK", ":0")
	})
}

// TestAbortedTransactionTakesNoMemory queues large commands after one that was rejected. EXEC will apply none of them, so
// they must not use up the memory for commands of other clients.
func TestAbortedTransactionTakesNoMemory(t *testing.T) {
	t.Parallel()
	const size = 900 << 10
	_, cfg := open(t, counterService, "[limits]\ninflight_bytes = \"1MiB\"\n")
	waitReady(t, cfg)
	large := fmt.Sprintf("*2\r\n$4\r\nsize\r\n$%d\r\n%s\r\n", size, strings.Repeat("x", size))
	idle := dial(t, cfg)
	idle.expect("multi\r\n"+large+"incr 1 2 3\r\n", "+OK", "+QUEUED", "-ERR wrong number of arguments for 'incr' command")
	for range 8 {
		idle.expect(large, "+QUEUED")
	}
	dial(t, cfg).expect(large, fmt.Sprintf(":%d", size))
	idle.expect("exec\r\n", aborted)
}
