package server_test

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// flatReply reads a reply or a push message, and returns its elements joined by "|", without string lengths.
func (c *rawClient) flatReply() string {
	c.t.Helper()
	line := c.line()
	n, _ := strconv.Atoi(line[1:])
	switch {
	case n < 0:
	case line[0] == '$' || line[0] == '=':
		text := make([]byte, n+2)
		if _, err := io.ReadFull(c.in, text); err != nil || string(text[n:]) != "\r\n" {
			c.t.Fatalf("a string of %d bytes ends with %q: %v", n, text[n:], err)
		}
		return string(text[:n])
	case line[0] == '%':
		n *= 2
		fallthrough
	case line[0] == '*' || line[0] == '>':
		for range n {
			line += "|" + c.flatReply()
		}
	}
	return line
}

// expectFlat sends inline commands, and checks the replies in flatReply's format. A wanted reply that ends with … matches as a prefix.
func (c *rawClient) expectFlat(send string, want ...string) {
	c.t.Helper()
	if send != "" {
		c.send(send + "\n")
	}
	for _, w := range want {
		got := c.flatReply()
		if prefix, isPrefix := strings.CutSuffix(w, "…"); got != w && !(isPrefix && strings.HasPrefix(got, prefix)) {
			c.t.Fatalf("%.60q: got %.200q, want %.200q", send, got, w)
		}
	}
}

// failureMessage returns the prefix of a RESP2 message that carries an error.
func failureMessage(channel, code string) string {
	return fmt.Sprintf(`*3|message|%s|{"error":{"code":%q,…`, channel, code)
}

// subscribeToBlank watches a board key that has no note.
func (c *rawClient) subscribeToBlank(key string) *rawClient {
	c.t.Helper()
	c.expectFlat(`subscribe "note `+key+`"`, "*3|subscribe|note "+key+"|…", failureMessage("note "+key, "BLANK"))
	return c
}

func TestSubscribe(t *testing.T) {
	t.Parallel()
	for version, head := range map[string]string{"2": "*3|", "3": ">3|"} {
		nettest.Virtual(t, func(t *testing.T) {
			b := newBoardService()
			s := openTyped(t, b.service(), server.Options{})
			c, null := dialAt(t, s.ClientAddr().String()), map[string]string{"2": "$-1", "3": "_"}[version]
			c.expectFlat("hello "+version+"\nunsubscribe", "…", head+"unsubscribe|"+null+"|:0")
			c.expectFlat("pin a one\n"+`subscribe "note a" "note a"`, "…",
				head+"subscribe|note a|:1", head+"subscribe|note a|:1", head+`message|note a|"one"`)
			c.expectFlat(`SUBSCRIBE "NOTE 'b c'" "note a"`, head+"subscribe|NOTE 'b c'|:2", head+"subscribe|note a|:2",
				head+`message|NOTE 'b c'|{"error":{"code":"BLANK","text":"nothing is pinned there"}}`)
			time.Sleep(time.Minute) // virtual time
			large := strings.Repeat("x", 100<<10)
			b.set(t, s, "b c", large)
			c.expectFlat("", head+`message|NOTE 'b c'|"`+large+`"`)
			c.expectFlat("punsubscribe\nsunsubscribe x", head+"punsubscribe|"+null+"|:2", head+"sunsubscribe|x|:0")
			c.expectFlat(`unsubscribe "NOTE 'b c'" other`, head+"unsubscribe|NOTE 'b c'|:1", head+"unsubscribe|other|:1")
			c.expectFlat(`subscribe "note d"`+"\n"+`unsubscribe "note d"`, head+"subscribe|note d|:2", head+"unsubscribe|note d|:1")
			b.set(t, s, "b c", "unseen")
			b.set(t, s, "a", "two")
			c.expectFlat("", head+`message|note a|"two"`)
			if version == "2" {
				c.expectFlat("ping\nping x\nnote a\nmulti\npsubscribe *", "*2|pong|", "*2|pong|x", "-ERR Can't execute 'note': only "+
					"(P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context",
					"-ERR Can't execute 'multi'…", "-ERR unknown command 'psubscribe'…")
			} else {
				c.expectFlat("ping\npin a three\nnote a", "+PONG", "#t", "three", head+`message|note a|"three"`)
				if c.send("client info\n"); !strings.Contains(c.flatReply(), " sub=1 ") {
					t.Error("CLIENT INFO does not count the channel")
				}
			}
			c.expectFlat("unsubscribe\nping", head+"unsubscribe|note a|:0", "+PONG")
			c.expectFlat("multi\n"+`subscribe "note e"`+"\npin e five\nexec", "+OK", "+QUEUED", "+QUEUED",
				"*2|"+head+"subscribe|note e|:1|…", head+`message|note e|"five"`)
			c.expectFlat("reset\nnote e", "+RESET", "five")
			b.set(t, s, "e", "unseen")
			c.subscribeToBlank("f").expectFlat("quit", "+OK")
			c.expectEnd()
		})
	}
}

func TestSubscribeIsAllOrNothing(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := dialAt(t, openTyped(t, newBoardService().service(), server.Options{}).ClientAddr().String())
		for channel, want := range map[string]string{
			"":         "-ERR the channel name must be a read command…",
			"news":     "-ERR unknown read 'news'…",
			"pin a b":  "-ERR 'pin' is a write: only a read can be watched (channel 'pin a b'); nothing was subscribed",
			"note a b": "-ERR wrong number of arguments…",
			"note 'a":  "-ERR unbalanced quotes…",
		} {
			c.expectFlat(fmt.Sprintf("subscribe \"note a\" %q\nping", channel), want, "+PONG")
		}
		c.expectFlat("subscribe\ncommand info subscribe", "-ERR wrong number of arguments…", "*1|*10|subscribe|:-2|…")
	})
}

func TestSubscribeWhenUnsupportedOrOverridden(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		_, cfg := open(t, counterService, "")
		dial(t, cfg).expectFlat("subscribe get", "-ERR unknown command 'subscribe'…")
		own := statemachine.Write("subscribe", func(_ *board, _ statemachine.Meta, who string) (string, error) { return who, nil })
		s := openTyped(t, server.Typed(func() *board { return new(board) }, own), server.Options{})
		dialAt(t, s.ClientAddr().String()).expectFlat("subscribe ann\nunsubscribe", "ann", "-ERR unknown command 'unsubscribe'…")
	})
}

func TestFailedSubscriberEndsItsConnection(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		b, cfg := newBoardService(), anyPort(t)
		cfg.Limits.Subscribers, cfg.Limits.SubscribedBytes = 2, 8<<10
		s := openWith(t, cfg, b.service(), server.Options{})
		c, padded := dial(t, cfg), "note a"+strings.Repeat(" ", 8<<10)
		c.expectFlat(`subscribe "`+padded+`"`, "*3|subscribe|…", failureMessage(padded, "FOLLOWLIMIT"))
		c.expectEnd()

		survivor, start := dial(t, cfg).subscribeToBlank("a"), time.Now()
		c = dial(t, cfg)
		c.expectFlat(`subscribe "note b" "note c"`, "*3|subscribe|note b|:1", "*3|subscribe|note c|:2",
			failureMessage("note c", "FOLLOWLIMIT"), failureMessage("note b", "BLANK"))
		if c.expectEnd(); time.Since(start) < time.Second { // virtual time
			t.Errorf("connection closed after %v, want at least 1s to throttle reconnects", time.Since(start))
		}
		settle()
		_ = c.conn.Close()
		settle()

		c = dial(t, cfg).subscribeToBlank("b") // takes the slot of the closed connection
		b.set(t, s, "b", "panic")
		c.expectFlat("", failureMessage("note b", "ERR"))
		c.expectEnd()

		closeServer(t, s)
		survivor.expectFlat("", failureMessage("note a", "CLOSED"))
		survivor.expectEnd()
	})
}

func TestRedisSubscriberIsNotifiedOfQuorumLoss(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		configs := threeConfigs(t)
		servers := serveAll(t, configs, newBoardService().service)
		awaitReady(t, servers[0])
		c := dial(t, configs[0]).subscribeToBlank("a").subscribeToBlank("b")
		c.expectFlat(`unsubscribe "note b"`, "*3|unsubscribe|note b|:1")
		kill(t, servers[1])
		kill(t, servers[2])
		c.expectFlat("", failureMessage("note a", "CLUSTERDOWN"))
		c.expectEnd()
		c = dial(t, configs[0])
		c.expectFlat(`subscribe "note a"`, "*3|subscribe|note a|:1", failureMessage("note a", "CLUSTERDOWN"))
		c.expectEnd()
	})
}

func TestIdleRedisSubscriberIsRevoked(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		cfg, path := openWithAuth(t, newBoardService().service)
		reader, web := dial(t, cfg), dial(t, cfg)
		reader.expectFlat(`subscribe "note a"`+"\n"+`auth reader "pass of reader"`, "-NOAUTH…", "+OK")
		web.expectFlat(`auth web "pass of web"`, "+OK")
		reader.subscribeToBlank("a")
		web.subscribeToBlank("a")
		writeUsers(t, path, "web")
		start := time.Now()
		reader.expectFlat("", failureMessage("note a", "NOAUTH"))
		if reader.expectEnd(); time.Since(start) > usersReloadTime+time.Second { // virtual time
			t.Errorf("subscription ended after %v, want within 1s of the reload", time.Since(start))
		}
		web.expectFlat("ping", "*2|pong|")
	})
}

func TestSubscribeInTheSelectedGroup(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		b := newBoardService()
		s := openTyped(t, b.service(), server.Options{})
		if err := s.CreateGroup(t.Context(), 2); err != nil {
			t.Fatal(err)
		}
		b.set(t, s.Group(2), "a", "second")
		c := dialAt(t, s.ClientAddr().String())
		c.expectFlat("hello 3\nselect 2\n"+`subscribe "note a"`+"\nselect 1", "…", "+OK", ">3|subscribe|note a|:1", "+OK",
			`>3|message|note a|"second"`)
		c.expectFlat(`subscribe "note a"`, "-ERR this connection is already watching the read in group 2…")
	})
}

func TestRedisSubscriberThatDoesNotRead(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		b, cfg := newBoardService(), anyPort(t)
		cfg.Limits.Subscribers = 2
		s := openWith(t, cfg, b.service(), server.Options{})
		large := strings.Repeat("x", memnet.BufferBytes*2/3)
		set := func(texts ...string) {
			for _, text := range texts {
				b.set(t, s, "a", text+large)
				time.Sleep(time.Second) // virtual time
			}
		}
		slow := dial(t, cfg).subscribeToBlank("a")
		dial(t, cfg).subscribeToBlank("a") // this client stops reading
		set("1", "2", "3", "4")            // the write of the second one blocks
		slow.expectFlat("", `*3|message|note a|"1x…`, `*3|message|note a|"2x…`, `*3|message|note a|"4x…`)
		set("5", "6", "7", "6")
		slow.expectFlat("", `*3|message|note a|"5x…`, `*3|message|note a|"6x…`)
		time.Sleep(3 * cfg.Limits.RequestTimeout)
		slow.expectFlat("ping", "*2|pong|") // no duplicate message precedes it
		dial(t, cfg).subscribeToBlank("b")  // takes the slot of the stalled subscriber
	})
}
