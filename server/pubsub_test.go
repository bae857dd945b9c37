package server_test

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// radio is a RESP service that publishes messages and key invalidations:
//
//	publish channel message, spublish channel message
//	set key value...   sets pairs
//	claim key value    sets a key that has no value, and returns whether it did
//	get key...         a read
//	await key          waits until the key has a value
//	fade key duration  removes the key after a time
//	clear
type radio struct {
	Values map[string]string
	Due    time.Time
	DueKey string

	channels server.Channels
	tracking server.Tracking
	lag      *atomic.Int64 // how long each command takes on this node
}

func (r *radio) SetChannels(c server.Channels) { r.channels = c }
func (r *radio) SetTracking(t server.Tracking) { r.tracking = t }

func (r *radio) Apply(meta statemachine.Meta, c server.Command) (any, error) {
	time.Sleep(time.Duration(r.lag.Load())) // virtual time
	switch c.Name() {
	case "publish":
		r.channels.Publish(c.Bytes(0), c.Bytes(1))
		return 0, nil
	case "spublish":
		r.channels.PublishToShard(c.Bytes(0), c.Bytes(1))
		return 0, nil
	case "claim":
		if r.Values[c.Arg(0)] != "" {
			return 0, nil
		}
		fallthrough
	case "set":
		for i := 0; i < c.Len(); i += 2 {
			r.Values[c.Arg(i)] = c.Arg(i + 1)
			r.tracking.Changed(c.Arg(i))
		}
	case "fade":
		after, _ := time.ParseDuration(c.Arg(1))
		r.Due, r.DueKey = meta.Time.Add(after), c.Arg(0)
	case "clear":
		clear(r.Values)
		r.tracking.ChangedAll()
	}
	return 1, nil
}

func (r *radio) Query(c server.Command) (any, error) {
	text := ""
	for key := range c.Args() {
		r.tracking.Read(key)
		text += r.Values[key]
	}
	if text == "" && c.Name() == "await" {
		return nil, server.WouldBlock(0, nil)
	}
	return server.Simple(text), nil
}

func (r *radio) NextWake() time.Time { return r.Due }

func (r *radio) Wake(statemachine.Meta) {
	delete(r.Values, r.DueKey)
	r.tracking.Expired(r.DueKey)
	r.Due = time.Time{}
}

func (r *radio) Snapshot(w io.Writer) error { return json.NewEncoder(w).Encode(r) }
func (r *radio) Restore(in io.Reader) error { clear(r.Values); return json.NewDecoder(in).Decode(r) }

func radioService() server.Service { return laggingRadio(new(atomic.Int64)) }

func laggingRadio(lag *atomic.Int64) server.Service {
	return server.RESPGroups(func(uint64) (statemachine.StateMachine[server.Command, any], error) {
		return &radio{Values: map[string]string{}, lag: lag}, nil
	}, server.Write("publish", 3), server.Write("spublish", 3), server.Write("set", -3), server.Write("claim", 3), server.Write("fade", 3),
		server.Write("clear", 1), server.Read("get", -2), server.Read("await", 2).Waits())
}

// onRadio runs a test on one node, on the virtual clock. bytes is limits.subscribed_bytes.
func onRadio(t *testing.T, bytes int64, test func(t *testing.T, cfg *config.Config, s *server.Server)) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		cfg := anyPort(t)
		cfg.Limits.SubscribedBytes, cfg.Members[0].HTTP = bytes, ""
		test(t, cfg, openWith(t, cfg, radioService(), server.Options{}))
	})
}

// radioNode is one of three nodes.
type radioNode struct {
	*server.Server
	cfg    *config.Config
	lag    atomic.Int64
	dialer *blockingDialer
}

// onThreeRadios runs a test on three nodes, on the virtual clock. change, if set, modifies their configurations.
func onThreeRadios(t *testing.T, change func(*config.Config), test func(t *testing.T, leader, follower, third *radioNode)) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		var nodes []*radioNode
		for _, cfg := range threeConfigs(t) {
			if change != nil {
				change(cfg)
			}
			n := &radioNode{cfg: cfg, dialer: newBlockingDialer(t)}
			n.Server = serveWith(t, cfg, laggingRadio(&n.lag), server.Options{Dialer: n.dialer})
			nodes = append(nodes, n)
		}
		for _, n := range nodes {
			awaitReady(t, n.Server)
		}
		leader := int(nodes[0].Node().Group(1).Leader()) - 1
		test(t, nodes[leader], nodes[(leader+1)%3], nodes[(leader+2)%3])
	})
}

// cutLink cuts the link between two nodes.
func cutLink(a, b *radioNode) (heal func()) {
	a.dialer.block(b.cfg.Self().Peer)
	b.dialer.block(a.cfg.Self().Peer)
	return func() {
		a.dialer.block("")
		b.dialer.block("")
	}
}

func subscriber(t *testing.T, cfg *config.Config, channel string) *rawClient {
	t.Helper()
	c := dial(t, cfg)
	c.expectFlat("subscribe "+channel, "*3|subscribe|"+channel+"|:1")
	return c
}

// expectInfo waits until INFO has a line.
func expectInfo(t *testing.T, cfg *config.Config, line string) {
	t.Helper()
	c := dial(t, cfg)
	await(t, line, func() bool {
		c.send("info\n")
		return strings.Contains(c.flatReply(), "\r\n"+line+"\r\n")
	})
}

func TestChannels(t *testing.T) {
	onRadio(t, 0, func(t *testing.T, cfg *config.Config, _ *server.Server) {
		for version, head := range map[string]string{"2": "*", "3": ">"} {
			c, p, null := dial(t, cfg), dial(t, cfg), map[string]string{"2": "$-1", "3": "_"}[version]
			c.expectFlat("hello "+version+"\nunsubscribe\npublish a old\nsubscribe a b a\npsubscribe a*\nssubscribe a", "…",
				head+"3|unsubscribe|"+null+"|:0", ":0", head+"3|subscribe|a|:1", head+"3|subscribe|b|:2", head+"3|subscribe|a|:2",
				head+"3|psubscribe|a*|:3", head+"3|ssubscribe|a|:1")
			large := strings.Repeat("x", 40<<10)
			p.expectFlat("publish a one\nget k\nspublish a "+large+"\nmulti\npublish c none\npublish ab three\nexec",
				":2", "+", ":1", "+OK", "+QUEUED", "+QUEUED", "*2|:0|:1")
			c.expectFlat("", head+"3|message|a|one", head+"4|pmessage|a*|a|one", head+"3|smessage|a|"+large, head+"4|pmessage|a*|ab|three")
			p.expectFlat("pubsub channels\npubsub channels [b-z]\npubsub numsub a c\npubsub numpat\npubsub shardchannels\npubsub shardnumsub b",
				"*2|a|b", "*1|b", "*4|a|:1|c|:0", ":1", "*1|a", "*2|b|:0")
			if version == "2" {
				c.expectFlat("ping\nget k", "*2|pong|", "-ERR Can't execute 'get'…")
			} else {
				c.expectFlat("publish b own", ":1", ">3|message|b|own")
				c.send("await k\n")
				settle()
				p.expectFlat("publish b waiting", ":1")
				c.expectFlat("", ">3|message|b|waiting")
				p.expectFlat("set k v", ":1")
				c.expectFlat("", "+v")
				p.expectFlat("clear", ":1")
			}
			c.expectFlat("unsubscribe\npunsubscribe a* x", head+"3|unsubscribe|a|:2", head+"3|unsubscribe|b|:1",
				head+"3|punsubscribe|a*|:0", head+"3|punsubscribe|x|:0")
			p.expectFlat("publish a unheard", ":0")
			c.expectFlat("reset\nmulti\nsubscribe d\nexec", "+RESET", "+OK", "+QUEUED", "*1|*3|subscribe|d|:1")
			p.expectFlat("spublish a unheard\npublish d last", ":0", ":1")
			c.expectFlat("quit", "*3|message|d|last", "+OK")
			c.expectEnd()
			expectInfo(t, cfg, "pubsub_and_tracking_bytes:0")
			expectInfo(t, cfg, "subscribers:0")
		}
	})
}

func TestTransactionCountsItsReceiversAtExec(t *testing.T) {
	onRadio(t, 0, func(t *testing.T, cfg *config.Config, _ *server.Server) {
		p := dial(t, cfg)
		p.expectFlat("multi\npublish a one", "+OK", "+QUEUED")
		c := subscriber(t, cfg, "a")
		p.expectFlat("exec", "*1|:1")
		c.expectFlat("", "*3|message|a|one")
	})
}

func TestChannelsBelongToAGroup(t *testing.T) {
	onRadio(t, 0, func(t *testing.T, cfg *config.Config, s *server.Server) {
		first := subscriber(t, cfg, "a")
		if err := s.CreateGroup(t.Context(), 2); err != nil {
			t.Fatal(err)
		}
		second, p := dial(t, cfg), dial(t, cfg)
		second.expectFlat("hello 3\nselect 2\nsubscribe a\nselect 1\nsubscribe b", "…", "+OK", ">3|subscribe|a|:1", "+OK",
			"-ERR all subscriptions of a connection must be in the same group…")
		p.expectFlat("publish a one\nselect 2\npublish a two", ":1", "+OK", ":1")
		first.expectFlat("ping", "*3|message|a|one", "*2|pong|")
		second.expectFlat("ping", ">3|message|a|two", "+PONG")
	})
}

func TestMessagesArriveOnceAndInOrderWhileLeadersChange(t *testing.T) {
	onThreeRadios(t, nil, func(t *testing.T, leader, follower, third *radioNode) {
		subscribers := []*rawClient{subscriber(t, follower.cfg, "a"), subscriber(t, third.cfg, "a")}
		publishers, count := []*rawClient{dial(t, follower.cfg), dial(t, third.cfg)}, 0
		publish := func() {
			for range 20 {
				publishers[count%2].expectFlat(fmt.Sprint("publish a ", count), ":1") // counts only local subscribers
				count++
			}
		}
		publish()
		kill(t, leader.Server)
		await(t, "a new leader", func() bool {
			now := follower.Node().Group(1).Leader()
			return now != 0 && now != leader.cfg.Node.ID && now == third.Node().Group(1).Leader()
		})
		publish()
		time.Sleep(time.Minute) // virtual time
		for _, c := range subscribers {
			for i := range count {
				c.expectFlat("", fmt.Sprint("*3|message|a|", i))
			}
			c.expectFlat("ping", "*2|pong|")
		}
	})
}

func TestLaggingNodeDeliversNoOldMessage(t *testing.T) {
	onThreeRadios(t, nil, func(t *testing.T, leader, follower, _ *radioNode) {
		p := dial(t, leader.cfg)
		follower.lag.Store(int64(100 * time.Millisecond))
		p.expectFlat("publish a old\npublish a old\npublish a old", ":0", ":0", ":0")
		c := subscriber(t, follower.cfg, "a")
		p.expectFlat("publish a new", ":0")
		c.expectFlat("", "*3|message|a|new")

		kill(t, follower.Server)
		c.expectEnd()
		awaitReady(t, serveWith(t, follower.cfg, laggingRadio(&follower.lag), server.Options{})) // the node replays its log
		c = subscriber(t, follower.cfg, "a")
		p.expectFlat("publish a newer", ":0")
		c.expectFlat("", "*3|message|a|newer")
	})
}

func TestPartitionInvalidatesSubscribersAndCaches(t *testing.T) {
	onThreeRadios(t, nil, func(t *testing.T, leader, follower, _ *radioNode) {
		sub, all, cache := subscriber(t, follower.cfg, "a"), tracker(t, follower.cfg, "bcast"), tracker(t, follower.cfg, "")
		cache.expectFlat("get k", "+")
		heal := cutLink(leader, follower)
		all.expectEnd()
		cache.expectFlat("", invalidateAll)
		dial(t, leader.cfg).expectFlat("publish a meanwhile", ":0")
		heal()
		sub.expectFlat("", "*3|message|a|meanwhile") // a subscriber is given more time, and misses nothing
		time.Sleep(time.Minute)                      // virtual time
		sub.expectFlat("ping", "*2|pong|")

		cutLink(leader, follower)
		sub.expectEnd()
		late := dial(t, follower.cfg)
		late.send("subscribe a\n")
		late.expectEnd()

		heal()
		awaitReady(t, follower.Server)
		cache.expectFlat("get k", "+")
		cutLink(leader, follower)
		cache.expectFlat("", invalidateAll)
	})
}

// Restoring a snapshot disconnects subscribers and invalidates client caches. The long election timeout rules out the partition as the
// cause.
func TestSnapshotRestoreInvalidatesSubscribersAndCaches(t *testing.T) {
	fulltest.Only(t)
	onThreeRadios(t, func(cfg *config.Config) { cfg.Raft.ElectionTicks *= 30 }, func(t *testing.T, leader, follower, _ *radioNode) {
		sub, cache, p := subscriber(t, follower.cfg, "a"), tracker(t, follower.cfg, ""), dial(t, leader.cfg)
		cache.expectFlat("get k", "+")
		heal := cutLink(leader, follower)
		p.expectFlat("set k v", ":1")
		for range 3 {
			for range 50 {
				p.expectFlat("publish a "+strings.Repeat("x", 60<<10), ":0")
			}
			if err := leader.Snapshot(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		heal()
		sub.expectEnd()
		cache.expectFlat("", invalidateAll)
		cache.expectFlat("get k", "+v")
		p.expectFlat("set k w", ":1")
		cache.expectFlat("", invalidate("k"))
	})
}

func TestOnlySlowSubscriberIsDisconnected(t *testing.T) {
	onRadio(t, 4<<20, func(t *testing.T, cfg *config.Config, _ *server.Server) {
		slow, quick, p := subscriber(t, cfg, "a"), subscriber(t, cfg, "a"), dial(t, cfg)
		const count = 100
		large := strings.Repeat("x", 50<<10)
		for i := range count {
			p.expectFlat(fmt.Sprint("publish a ", i, large), ":…")
			quick.expectFlat("", fmt.Sprint("*3|message|a|", i, "x…"))
		}
		expectInfo(t, cfg, "pubsub_and_tracking_bytes:770") // only the two subscriptions remain
		got := 0
		for ; got < count; got++ {
			if _, err := slow.in.Peek(1); err == io.EOF {
				break
			}
			slow.expectFlat("", fmt.Sprint("*3|message|a|", got, "x…"))
		}
		if got == count {
			t.Error("the node has kept more messages than its limit allows")
		}
	})
}

func TestSubscriptionsAreBounded(t *testing.T) {
	onRadio(t, 8<<10, func(t *testing.T, cfg *config.Config, _ *server.Server) {
		c := dial(t, cfg)
		c.expectFlat("subscribe a b c d e f\nping", "-FOLLOWLIMIT…", "+PONG")
		c.expectFlat("client tracking on bcast prefix "+strings.Repeat("x", 2<<10)+"\nclient getredir", "-FOLLOWLIMIT…", ":-1")
		expectInfo(t, cfg, "pubsub_and_tracking_bytes:0")
	})
}

// Pattern subscriptions are limited, because the apply stage matches each message against all patterns.
func TestPatternsAreBounded(t *testing.T) {
	onRadio(t, 0, func(t *testing.T, cfg *config.Config, _ *server.Server) {
		a, b, long := dial(t, cfg), dial(t, cfg), strings.Repeat("x", 60<<10)
		for i := range 4 {
			a.expectFlat(fmt.Sprint("psubscribe *", i, long), "*3|psubscribe|…")
		}
		b.expectFlat("psubscribe *0"+long+"\npsubscribe "+long+"*\npsubscribe ["+long, "*3|psubscribe|…", "*3|psubscribe|…", "-FOLLOWLIMIT…")
		a.expectFlat("punsubscribe *0"+long, "*3|punsubscribe|…")
		b.expectFlat("psubscribe ["+long, "-FOLLOWLIMIT…")
		a.expectFlat("punsubscribe *1"+long, "*3|punsubscribe|…")
		b.expectFlat("psubscribe ["+long, "*3|psubscribe|…")
	})
}

func TestRevokedSubscriberIsDisconnected(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		cfg, path := openWithAuth(t, radioService)
		reader, cache, web := dial(t, cfg), dial(t, cfg), dial(t, cfg)
		reader.expectFlat("subscribe a\n"+`auth reader "pass of reader"`+"\npublish a no\nsubscribe a", "-NOAUTH…", "+OK", "-NOPERM…",
			"*3|subscribe|a|:1")
		cache.expectFlat(`hello 3 auth reader "pass of reader"`+"\nclient tracking on bcast", "…", "+OK")
		web.expectFlat(`auth web "pass of web"`+"\npublish a yes", "+OK", ":1")
		reader.expectFlat("", "*3|message|a|yes")
		writeUsers(t, path, "web")
		reader.expectEnd()
		cache.expectEnd()
		web.expectFlat("publish a unheard", ":0")
	})
}
