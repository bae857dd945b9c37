package server_test

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/server"
)

const invalidateAll = ">2|invalidate|_"

func invalidate(keys ...string) string {
	return fmt.Sprintf(">2|invalidate|*%d|%s", len(keys), strings.Join(keys, "|"))
}

// tracker returns a RESP3 client with tracking enabled.
func tracker(t *testing.T, cfg *config.Config, options string) *rawClient {
	t.Helper()
	c := dial(t, cfg)
	c.expectFlat("hello 3\nclient tracking on "+options, "…", "+OK")
	return c
}

func TestTracking(t *testing.T) {
	onRadio(t, 0, func(t *testing.T, cfg *config.Config, _ *server.Server) {
		c, w := tracker(t, cfg, ""), dial(t, cfg)
		c.expectFlat("set a 1\nget a b\nmulti\nget c\nexec", ":1", "+1", "+OK", "+QUEUED", "*1|+")
		w.expectFlat("set a 2 d 2\nset a 3\nset c 3", ":1", ":1", ":1")
		c.expectFlat("ping", invalidate("a"), invalidate("c"), "+PONG")
		c.expectFlat("set b own", ":1", invalidate("b"))
		c.expectFlat("get a\nfade a 1s", "+3", ":1", invalidate("a"))
		c.expectFlat("get c\nclear", "+3", ":1", invalidateAll)
		w.expectFlat("set c 4", ":1")
		c.expectFlat("get c", "+4")
		c.send("await e\n")
		settle()
		w.expectFlat("set c 5", ":1")
		c.expectFlat("", invalidate("c"))
		w.expectFlat("set e 1", ":1")
		c.expectFlat("", invalidate("e"), "+1")
		w.expectFlat("set e 2", ":1")
		c.expectFlat("get e\nclient tracking off", invalidate("e"), "+2", "+OK")
		w.expectFlat("set e 3", ":1")
		c.expectFlat("client trackinginfo", "%3|flags|~1|off|redirect|:-1|prefixes", "*0")
		expectInfo(t, cfg, "pubsub_and_tracking_bytes:0")
	})
}

func TestTrackingOptInAndOptOut(t *testing.T) {
	onRadio(t, 0, func(t *testing.T, cfg *config.Config, _ *server.Server) {
		in, out, w := tracker(t, cfg, "optin"), tracker(t, cfg, "optout"), dial(t, cfg)
		for range 3 { // later rounds mix reads and writes in one transaction where they can
			const commands = "set x 1\nget a\nset x 1\nclient caching %[1]s\nget b\nset x 1\nget c\nclient caching %[1]s\nmulti\nget d\nexec"
			for c, caching := range map[*rawClient]string{in: "yes", out: "no"} {
				c.expectFlat(fmt.Sprintf(commands, caching), ":1", "+…", ":1", "+OK", "+…", ":1", "+…", "+OK", "+OK", "+QUEUED", "*1|+…")
			}
			w.expectFlat("set a 1 b 1 c 1 d 1", ":1")
			in.expectFlat("ping", invalidate("b"), invalidate("d"), "+PONG")
			out.expectFlat("ping", invalidate("a"), invalidate("c"), "+PONG")
		}
		in.expectFlat("multi\nclient caching yes\nget a\nexec", "+OK", "+QUEUED", "+QUEUED", "*2|+OK|+1", invalidateAll)
		for command, want := range map[string]string{
			"caching no": "-ERR CLIENT CACHING NO is only valid…", "caching maybe": "-ERR syntax error", "tracking maybe": "-ERR syntax error",
			"tracking on optout": "-ERR You can't switch OPTIN/OPTOUT…", "tracking on bcast": "-ERR You can't switch BCAST…",
			"tracking on prefix a": "-ERR PREFIX option requires…", "tracking on optin optout": "-ERR You can't specify both…",
			"tracking on redirect 99": "-ERR The client ID you want…", "tracking on redirect x": "-ERR value is not an integer…",
		} {
			in.expectFlat("client "+command, want)
		}
	})
}

func TestTrackingByPrefix(t *testing.T) {
	onRadio(t, 0, func(t *testing.T, cfg *config.Config, _ *server.Server) {
		c, w := tracker(t, cfg, "bcast prefix a: prefix b: noloop"), dial(t, cfg)
		w.expectFlat("multi\nset a:2 1 c:1 1\nset a:1 1 a:2 2\nexec\nset b:1 1", "+OK", "+QUEUED", "+QUEUED", "*2|:1|:1", ":1")
		c.expectFlat("", invalidate("a:1", "a:2"), invalidate("b:1"))
		c.expectFlat("fade a:1 1ns", ":1")
		c.expectFlat("set a:3 own\nping", ":1", "+PONG", invalidate("a:1")) // the key expires just before the client's own write
		c.expectFlat("client tracking on bcast prefix a", "-ERR Prefix 'a' overlaps with an existing prefix 'a:'…")
		c.expectFlat("client tracking on bcast prefix c prefix cd", "-ERR Prefix 'c' overlaps with another provided prefix 'cd'…")
	})
}

func TestTrackingWithRedirect(t *testing.T) {
	onThreeRadios(t, nil, func(t *testing.T, leader, follower, _ *radioNode) {
		idOf := func(c *rawClient) string {
			c.send("client id\n")
			return c.line()[1:]
		}
		old, modern, w := dial(t, follower.cfg), dial(t, follower.cfg), dial(t, leader.cfg)
		oldID, modernID := idOf(old), idOf(modern)
		old.expectFlat("subscribe __redis__:invalidate", "…")
		modern.expectFlat("hello 3", "…")
		idOf(w)
		w.expectFlat("client tracking on redirect "+oldID, "-ERR The client ID you want redirect to does not exist")

		a, b := dial(t, follower.cfg), tracker(t, follower.cfg, "redirect "+modernID)
		a.expectFlat("client tracking on redirect "+oldID+"\nclient getredir\nget k", "+OK", ":"+oldID, "+")
		b.expectFlat("get k", "+")
		w.expectFlat("set k 1", ":1")
		old.expectFlat("", "*3|message|__redis__:invalidate|*1|k")
		modern.expectFlat("quit", invalidate("k"), "+OK")
		a.expectFlat("quit", "+OK")
		old.expectFlat("", "*3|message|__redis__:invalidate|$-1")
		b.expectFlat("get k\nset k 2", "+1", ":1", ">2|tracking-redir-broken|:"+modernID)
	})
}

// The leader acknowledges the writes of a follower's client before that follower applies them.
func TestTrackingOnALaggingFollower(t *testing.T) {
	onThreeRadios(t, nil, func(t *testing.T, leader, follower, _ *radioNode) {
		c, w := tracker(t, follower.cfg, "noloop"), dial(t, leader.cfg)
		follower.lag.Store(int64(50 * time.Millisecond))
		w.expectFlat("hello 3\nset a 1", "…", ":1")
		c.expectFlat("multi\nset x 1\nget a b\nexec", "+OK", "+QUEUED", "+QUEUED", "*2|:1|+1")
		c.expectFlat("set b own", ":1")
		w.expectFlat("set a 2", ":1")
		c.expectFlat("", invalidate("a"))

		c.expectFlat("get k", "+")
		w.expectFlat("set x 2\nclaim k same", ":1", ":1")
		c.expectFlat("claim k same", ":0", invalidateAll) // the follower cannot determine which client changed the key
	})
}

// As in Redis, the invalidation directly follows the reply to the client's own write, even though the leader responds before this node.
func TestOwnWriteIsInvalidatedBeforeTheNextCommand(t *testing.T) {
	onThreeRadios(t, nil, func(t *testing.T, _, follower, _ *radioNode) {
		follower.lag.Store(int64(50 * time.Millisecond))
		for _, options := range []string{"optin", "bcast"} {
			c := tracker(t, follower.cfg, options)
			c.expectFlat("client caching yes\nget k", "…", "+…")
			c.expectFlat("set k own", ":1")
			c.expectFlat("ping", invalidate("k"), "+PONG")
		}
	})
}

func TestTrackedKeysAreBounded(t *testing.T) {
	onRadio(t, 64<<10, func(t *testing.T, cfg *config.Config, _ *server.Server) {
		c, cached := tracker(t, cfg, ""), map[string]bool{}
		until := func(reply string) {
			for got := c.flatReply(); got != reply; got = c.flatReply() {
				delete(cached, got)
			}
		}
		for i := range 300 {
			c.send(fmt.Sprintln("get", i))
			until("+")
			cached[invalidate(strconv.Itoa(i))] = true
		}
		c.send("ping\n")
		if until("+PONG"); len(cached) == 0 || len(cached) > 100 {
			t.Errorf("got %d cached keys, want 1 to 100", len(cached))
		}
		expectInfo(t, cfg, fmt.Sprint("tracking_total_keys:", len(cached)))
	})
}

// A client that rereads after each invalidation reaches the last value only if no invalidation is lost or overtakes its reply.
func TestCacheFollowsConcurrentWrites(t *testing.T) {
	onThreeRadios(t, nil, func(t *testing.T, leader, follower, third *radioNode) {
		const last = 200
		var clients sync.WaitGroup
		for _, n := range []*radioNode{leader, follower} {
			for read, replies := range map[string]int{"get k\n": 1, "multi\nset x 1\nget k\nexec\n": 4} {
				c := tracker(t, n.cfg, "")
				clients.Go(func() {
					for {
						c.send(read)
						reply := ""
						for left := replies; left > 0; {
							if reply = c.flatReply(); reply != invalidate("k") { // an invalidation before the reply refers to an older value
								left--
							}
						}
						if strings.HasSuffix(reply, fmt.Sprint("+", last)) {
							return
						}
						c.expectFlat("", invalidate("k"))
					}
				})
			}
		}
		w := dial(t, third.cfg)
		for i := range last + 1 {
			w.expectFlat(fmt.Sprint("set k ", i), ":1")
		}
		clients.Wait()
	})
}

func TestBroadcastTrackingCoversGroupSelectedMidBatch(t *testing.T) {
	onRadio(t, 0, func(t *testing.T, cfg *config.Config, s *server.Server) {
		if err := s.CreateGroup(t.Context(), 2); err != nil {
			t.Fatal(err)
		}
		c := tracker(t, cfg, "bcast")
		c.expectFlat("select 2\nget k\nselect 1", "+OK", "+", "+OK")
		if err := s.Node().RemoveGroup(t.Context(), 2); err != nil { // ends the probe, as a partition from its leader does
			t.Fatal(err)
		}
		c.expectEnd()
	})
}
