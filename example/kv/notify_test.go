package main

import (
	"flag"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/servertest"
)

// do sends a command, and returns its response in human-readable form.
func (c *streamClient) do(words ...string) string {
	c.t.Helper()
	if err := c.Send(time.Minute, words); err != nil {
		c.t.Fatal(err)
	}
	return show(c.t, c.In, words[0])
}

var trackedN = flag.Int("kv.tracked", 60, "how many commands of each type TestTrackingInvalidatesStaleResponses sends")

// uncached has the reads that name no key, or whose responses change with time or with consumer groups.
var uncached = []string{"keys", "scan", "dbsize", "randomkey", "ttl", "pttl", "xinfo", "xpending", "srandmember", "hrandfield", "zrandmember"}

// cache is a client that caches each response until one of its command's keys is invalidated.
type cache struct {
	reader, listener *streamClient
	responses        map[string]string // by the quoted command
}

// dropInvalidated processes the invalidations of all commands that have completed so far.
func (c *cache) dropInvalidated() {
	c.reader.do("ping") // flushes pending invalidations
	for m := c.listener.do("ping"); !strings.HasPrefix(m, `["pong"`); m = show(c.reader.t, c.listener.In, "") {
		for command := range c.responses {
			words := unquote(c.reader.t, command)
			isNamed := func(word string) bool { return strings.Contains(m, "["+strconv.QuoteToASCII(word)+"]") }
			if strings.HasSuffix(m, "(nil)]") || strings.HasPrefix(words[0], "sort") || slices.ContainsFunc(words[1:], isNamed) {
				delete(c.responses, command)
			}
		}
	}
}

func TestTrackingInvalidatesStaleResponses(t *testing.T) {
	fulltest.Only(t)
	withStreamClients(t, func(_ *servertest.Cluster, start func(int, string) *streamClient) {
		other := start(0, "ping")
		other.expect("+PONG")
		c := cache{start(0, "ping"), start(0, "ping"), map[string]string{}}
		c.reader.expect("+PONG")
		c.listener.expect("+PONG")
		c.reader.do("client", "tracking", "on", "redirect", strings.TrimPrefix(c.listener.do("client", "id"), "(integer) "))
		c.listener.do("subscribe", "__redis__:invalidate")
		checked, newest := 0, []string(nil)
		for valueType := range forms {
			for r, left := rand.New(rand.NewPCG(1, 1)), *trackedN; left > 0 && valueType != "waits"; left-- {
				words := drawOf(r, forms[valueType])
				command, _, err := commands.resolve(words)
				if err != nil || command.isBlocking || slices.Contains(uncached, words[0]) {
					continue
				}
				if command.isRead {
					c.responses[quote(words)], newest = c.reader.do(words...), append(newest, quote(words))
					continue
				}
				other.do(words...)
				other.do("dbsize") // the node has applied the write now, even if it is a follower
				c.dropInvalidated()
				for _, read := range newest[max(0, len(newest)-5):] {
					cached, isCached := c.responses[read]
					if !isCached {
						continue
					}
					if now := other.do(unquote(t, read)...); now != cached {
						t.Errorf("after %q, %s = %s, but the cache has %s", words, read, now, cached)
						delete(c.responses, read)
					}
					checked++
				}
			}
			clear(c.responses)
		}
		if checked < *trackedN {
			t.Errorf("only %d cached responses were checked", checked)
		}
	})
}

func TestClientTracking(t *testing.T) {
	withStreamClients(t, func(_ *servertest.Cluster, start func(int, string) *streamClient) {
		listener := start(1, "client id; subscribe __redis__:invalidate")
		id := strings.TrimPrefix(show(t, listener.In, ""), "(integer) ")
		show(t, listener.In, "")
		start(0, "set expires 1 ex 10; sadd same x; rpush l x; set unread 1")
		start(1, "client tracking on noloop redirect "+id+"; get expires; scard same; lindex l 0; keys *; scan 0 type string")
		start(1, "client tracking on redirect "+id+`; eval "return redis.call('get', 'read')" 1 declared; eval "redis.call('ping')" 1 unread`)
		start(2, "sadd same x; set unread 2; lset l 0 y")
		start(2, `eval "redis.call('set', 'read', 1) redis.call('hset', 'declared', 'f', 1)" 0`)
		for _, key := range []string{"l", "read", "declared", "expires"} {
			if got := show(t, listener.In, ""); !strings.HasSuffix(got, `["`+key+`"]]`) {
				t.Errorf("got %s, want the invalidation of %s", got, key)
			}
		}
	})
}

// With NOLOOP a client is not notified of its own changes. A key must stay tracked if the client's script reads it after writing it,
// or if the script's write is rolled back.
func TestOwnScriptLeavesKeysTracked(t *testing.T) {
	withStreamClients(t, func(_ *servertest.Cluster, start func(int, string) *streamClient) {
		listener := start(1, "client id; subscribe __redis__:invalidate")
		id := strings.TrimPrefix(show(t, listener.In, ""), "(integer) ")
		show(t, listener.In, "")
		other, c := start(1, "hset read f 1"), start(1, "client tracking on noloop redirect "+id+"; get undone")
		other.expect(":1")
		c.expect("+OK $-1")
		c.do("eval", "redis.call('hset', 'read', 'f', 2) return redis.call('hget', 'read', 'f')", "0")
		if got := c.do("eval", "redis.call('set', 'undone', 1) while true do end", "0"); !strings.Contains(got, "changed nothing") {
			t.Fatalf("the endless script returned %s, want an abort", got)
		}
		for _, key := range []string{"read", "undone"} {
			other.do("hset", key, "f", "3")
			other.do("dbsize") // the node has applied the write now
			c.do("ping")       // flushes the invalidation
			if got := listener.do("ping"); !strings.HasSuffix(got, `["`+key+`"]]`) {
				t.Errorf("got %s, want the invalidation of %s", got, key)
				continue
			}
			show(t, listener.In, "")
		}
	})
}

func TestPublishReachesAllNodesAndDatabases(t *testing.T) {
	withStreamClients(t, func(_ *servertest.Cluster, start func(int, string) *streamClient) {
		near, far := start(0, "subscribe news"), start(1, "select 5; psubscribe n*")
		start(0, "select 3; multi; set k v; publish news hello; exec").expect("+OK +OK +QUEUED +QUEUED *2 +OK :1")
		start(2, `eval "return redis.call('publish', 'news', 'again')" 0`).expect(":0")
		near.expect("*3 $9 subscribe $4 news :1 *3 $7 message $4 news $5 hello *3 $7 message $4 news $5 again")
		far.expect("+OK *3 $10 psubscribe $2 n* :1 *4 $8 pmessage $2 n* $4 news $5 hello")
	})
}
