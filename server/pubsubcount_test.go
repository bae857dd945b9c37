package server_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/engine/peerrpc"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/server"
)

func TestPubSubCountsOnAllNodes(t *testing.T) {
	onThreeRadios(t, nil, func(t *testing.T, leader, follower, third *radioNode) {
		nodes := []*radioNode{leader, follower, third}
		for i, n := range nodes {
			subscriber(t, n.cfg, "all")
			dial(t, n.cfg).expectFlat(fmt.Sprintf("subscribe \xff%d\npsubscribe same* %[1]d*\nssubscribe s", i), "…", "…", "…", "…")
		}
		if err := leader.CreateGroup(t.Context(), 2); err != nil {
			t.Fatal(err)
		}
		dial(t, leader.cfg).expectFlat("select 2\nsubscribe all", "+OK", "…")
		applied := leader.Node().Group(2).Applied()
		for _, n := range nodes {
			c := dial(t, n.cfg)
			c.expectFlat("pubsub numsub all \xff1 s all\npubsub channels\npubsub channels ?[12]\npubsub numpat",
				"*8|all|:3|\xff1|:1|s|:0|all|:3", "*4|all|\xff0|\xff1|\xff2", "*2|\xff1|\xff2", ":4")
			c.expectFlat("pubsub shardchannels\nmulti\nset k v\npubsub shardnumsub s\nexec\npubsub numsub",
				"*1|s", "+OK", "+QUEUED", "+QUEUED", "*2|:1|*2|s|:3", "*0")
			await(t, "group 2", func() bool { return n.Node().Group(2) != nil })
			c.expectFlat("select 2\npubsub numsub all", "+OK", "*2|all|:1")
		}
		if now := leader.Node().Group(2).Applied(); now != applied {
			t.Errorf("applied index changed from %d to %d, want no log entries for PUBSUB", applied, now)
		}
	})
}

func TestPubSubOmitsOnlyUnresponsiveMember(t *testing.T) {
	onThreeRadios(t, nil, func(t *testing.T, leader, follower, third *radioNode) {
		for _, n := range []*radioNode{leader, follower, third} {
			subscriber(t, n.cfg, "a")
		}
		c, tick := dial(t, follower.cfg), follower.cfg.Raft.Tick
		time.Sleep(time.Minute) // virtual time
		heal := cutLink(follower, third)
		c.send("pubsub numsub a\n")
		time.Sleep(tick)
		heal()
		c.expectFlat("", "*2|a|:3")

		kill(t, follower.Server)
		follower.Server = serveWith(t, follower.cfg, radioService(), server.Options{Dialer: follower.dialer})
		c = dial(t, follower.cfg)
		c.expectFlat("pubsub numsub a", "*2|a|:2") // before the first heartbeats arrive

		kill(t, third.Server)
		c.expectFlat("pubsub numsub a", "*2|a|:1")
		start := time.Now()
		c.expectFlat("pubsub numsub a", "*2|a|:1")
		if took := time.Since(start); took >= tick {
			t.Errorf("PUBSUB still waits for the dead member: it took %v", took)
		}
	})
}

// A member receives the request while it has no connection for the response.
func TestPubSubRetriesAfterLostResponse(t *testing.T) {
	onThreeRadios(t, nil, func(t *testing.T, _, follower, third *radioNode) {
		subscriber(t, third.cfg, "a")
		c, tick := dial(t, follower.cfg), follower.cfg.Raft.Tick
		time.Sleep(time.Minute) // virtual time
		third.dialer.block(follower.cfg.Self().Peer)
		time.Sleep(tick)
		c.send("pubsub numsub a\n")
		time.Sleep(tick)
		third.dialer.block("")
		c.expectFlat("", "*2|a|:1")
	})
}

func TestPubSubFailsInsteadOfUndercounting(t *testing.T) {
	defaultTimeout := func(cfg *config.Config) { cfg.Limits.RequestTimeout = config.Default().Limits.RequestTimeout }
	onThreeRadios(t, defaultTimeout, func(t *testing.T, leader, follower, third *radioNode) {
		c := dial(t, follower.cfg)
		follower.dialer.block(third.cfg.Self().Peer) // it receives from the third node, but cannot send to it
		start := time.Now()
		c.expectFlat("pubsub numpat\npubsub numpat", "-UNKNOWN the read timed out…", "-UNKNOWN…")
		if took := time.Since(start); took > 3*time.Second {
			t.Errorf("pipeline took %v, want at most 3s", took)
		}
		kill(t, third.Server)
		cutLink(leader, follower)
		c.expectFlat("pubsub numpat", "-CLUSTERDOWN…")
	})
}

func TestPubSubIsBounded(t *testing.T) {
	fulltest.Only(t)
	onThreeRadios(t, nil, func(t *testing.T, leader, follower, _ *radioNode) {
		s, c, long := subscriber(t, leader.cfg, "a"), dial(t, follower.cfg), strings.Repeat("x", 60<<10)
		subscribe := func(from, to int) {
			for i := from; i < to; i++ {
				s.expectFlat(fmt.Sprint("subscribe ", i, long), "*3|subscribe|…")
			}
		}
		fit := peerrpc.ResponseBytesMax / len(long)
		subscribe(0, fit)
		c.expectFlat("pubsub channels", fmt.Sprintf("*%d|…", fit+1))
		long = strings.Repeat("y", peerrpc.RequestBytesMax)
		c.send(fmt.Sprintf("*4\r\n$6\r\npubsub\r\n$6\r\nnumsub\r\n$1\r\na\r\n$%d\r\n%s\r\n", len(long), long))
		c.expectFlat("", "*4|a|:1|y…")
		c.send(fmt.Sprintf("*3\r\n$6\r\npubsub\r\n$8\r\nchannels\r\n$%d\r\n%s\r\n", len(long), long))
		c.expectFlat("", "-TOOLARGE the pattern…")
		long = long[:60<<10]
		subscribe(fit, fit+1)
		c.expectFlat("pubsub channels\npubsub channels a\npubsub numsub a", "-TOOLARGE another node…", "*1|a", "*2|a|:1")
	})
}
