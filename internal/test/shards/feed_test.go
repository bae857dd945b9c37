package shards

import (
	"context"
	"errors"
	"net"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

type topics struct{ Feed statemachine.Feed[string] }

func (*topics) Retain(func(string) bool) {}

var (
	publish = statemachine.Write("publish", func(s *topics, meta statemachine.Meta, topic string) (uint64, error) {
		return s.Feed.Append(meta, topic, topic, statemachine.Retention{}), nil
	}).Key()
	published = statemachine.ReadFeed("published", func(s *topics) *statemachine.Feed[string] { return &s.Feed })
	hasTopic  = statemachine.Read("has", func(s *topics, topic string) (bool, error) {
		_, last := s.Feed.Bounds(topic)
		_, hasEvent := s.Feed.Get(topic, 1)
		return last > 0 || hasEvent, nil
	}).AllShards()
)

func startTopics(t *testing.T, nodes int, storage string) *cluster {
	service := server.Typed(func() *topics { return new(topics) }, publish, published, hasTopic)
	return start(t, service, nodes, 1, func(cfg *config.Config) { cfg.State.Storage = storage })
}

// feedConsumer checks that it receives consecutive events.
type feedConsumer struct {
	offset atomic.Uint64
	ended  chan error
}

func consume(t *testing.T, via statemachine.Streamer, topic string) *feedConsumer {
	c := &feedConsumer{ended: make(chan error, 1)}
	go func() {
		for event, err := range published.Events(t.Context(), via, statemachine.FeedArgs{Topic: topic, Limit: 2}) {
			if err != nil {
				c.ended <- err
			} else if want := c.offset.Add(1); event.Offset != want || event.Data != topic {
				t.Errorf("got %+v, want offset %d of %q", event, want, topic)
			}
		}
	}()
	return c
}

func (c *cluster) awaitOffset(consumer *feedConsumer, offset uint64) {
	c.t.Helper()
	c.await("the events", func() bool { return consumer.offset.Load() == offset || len(consumer.ended) > 0 })
	if len(consumer.ended) > 0 {
		c.t.Fatal(<-consumer.ended)
	}
}

func (c *cluster) publish(via statemachine.Caller, topics ...string) {
	c.t.Helper()
	for _, topic := range topics {
		_, err := publish.Call(c.t.Context(), via, topic)
		noError(c.t, err)
	}
}

func inMemoryAndOnDisk(t *testing.T, test func(t *testing.T, storage string)) {
	for _, storage := range []string{"memory", "disk"} {
		t.Run(storage, func(t *testing.T) { nettest.Virtual(t, func(t *testing.T) { test(t, storage) }) })
	}
}

func TestFeedSurvivesLeaderKillsAndMoves(t *testing.T) {
	fulltest.Only(t)
	inMemoryAndOnDisk(t, func(t *testing.T, storage string) {
		c := startTopics(t, 4, storage)
		outsider := c.Servers[slices.IndexFunc(c.Servers, func(s *server.Server) bool { return s.Node().Group(2) == nil })]
		leader := func() (id uint64) {
			c.await("a leader", func() bool {
				id = private.Of(outsider.Node()).ClientGroup(2).Leader()
				return id != 0
			})
			return id
		}
		remote := c.Client(nettest.Dialer(t))
		consumers := []*feedConsumer{consume(t, remote, "a"), consume(t, outsider, "a")}
		count := uint64(0)
		write := func() {
			c.publish(remote, "a", "b", "a", "a")
			count += 3
		}
		for range 2 {
			write()
			i := int(leader() - 1)
			c.Kill(i)
			write()
			c.Restart(i)
		}
		leaving := leader()
		consumers = append(consumers, consume(t, c.Servers[leaving-1], "a"))
		noError(t, private.Of(outsider.Node()).Decommission(t.Context(), leaving, true))
		c.await("the move", func() bool {
			write()
			return c.Servers[leaving-1].Node().Group(2) == nil
		})
		write()
		for _, consumer := range consumers {
			c.awaitOffset(consumer, count)
		}
	})
}

// The shard's leader counts a proxy as one watcher, so a proxy with many watchers must throttle the leader's notifications.
func TestProxyLimitsTheRateOfNotifications(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := startTopics(t, 4, "memory")
		outsider := c.Servers[slices.IndexFunc(c.Servers, func(s *server.Server) bool { return s.Node().Group(2) == nil })]
		const writes = 300
		watchers := int64(100 * runtime.GOMAXPROCS(0)) // the cost of a notification is divided by the cores
		var notifications atomic.Int64
		for range watchers {
			go func() {
				for range published.Watch(t.Context(), outsider, statemachine.FeedArgs{Topic: "a", After: statemachine.FeedEnd}) {
					notifications.Add(1)
				}
			}()
		}
		c.await("the watchers", func() bool { return notifications.Load() == watchers })
		consumer, start := consume(t, outsider, "a"), time.Now()
		c.publish(outsider, slices.Repeat([]string{"a"}, writes)...)
		const burst, interval = 50 * time.Millisecond, 5 * time.Millisecond // see ratelimit.go in package watch
		if got, most := notifications.Load()/watchers, 3+int64((burst+time.Since(start))/interval); got > most {
			t.Errorf("each watcher got %d notifications in %v, want at most %d", got, time.Since(start), most)
		}
		c.awaitOffset(consumer, writes)
	})
}

// redirectingDialer dials a replaceable address, so that a client can reach a restored cluster.
type redirectingDialer struct {
	client.Dialer
	address atomic.Value
}

func (d *redirectingDialer) DialContext(ctx context.Context, network, _ string) (net.Conn, error) {
	return d.Dialer.DialContext(ctx, network, d.address.Load().(string))
}

func TestFeedCursorsAfterASplitAndRestore(t *testing.T) {
	fulltest.Only(t)
	inMemoryAndOnDisk(t, func(t *testing.T, storage string) {
		c := startTopics(t, 3, storage)
		dialer := &redirectingDialer{Dialer: nettest.Dialer(t)}
		dialer.address.Store(c.Members[0].Client)
		remote := c.Client(dialer)
		afterSplit := &cluster{count: 2}
		lost, moved := afterSplit.keyOf(2), afterSplit.keyOf(3)
		lostConsumer, movedConsumer := consume(t, remote, lost), consume(t, remote, moved)
		c.publish(remote, lost, moved)
		file := c.splitBackup(2)
		c.publish(remote, lost)
		c.awaitOffset(lostConsumer, 2)
		c.awaitOffset(movedConsumer, 1)
		offline, err := published.Call(t.Context(), remote, statemachine.FeedArgs{Topic: lost})
		noError(t, err)

		c = c.restoreBackup(3, 2, file)
		fresh := c.Client(nettest.Dialer(t))
		c.publish(fresh, lost, lost, moved)
		dialer.address.Store(c.Members[0].Client)
		c.awaitOffset(movedConsumer, 2)
		c.await("the error", func() bool { return len(lostConsumer.ended) > 0 })
		if err := <-lostConsumer.ended; !errors.Is(err, statemachine.ErrHistoryReset) || lostConsumer.offset.Load() != 2 {
			t.Errorf("the connected consumer got %v at offset %d, want ErrHistoryReset at offset 2", err, lostConsumer.offset.Load())
		}
		for event, err := range published.Events(t.Context(), fresh, statemachine.FeedArgs{Topic: lost, After: offline.Cursor}) {
			if !errors.Is(err, statemachine.ErrHistoryReset) {
				t.Fatalf("the offline consumer got %+v, %v; want ErrHistoryReset", event, err)
			}
		}
		var owners []bool
		for has, err := range hasTopic.Each(t.Context(), fresh, moved) {
			noError(t, err)
			owners = append(owners, has)
		}
		if !slices.Equal(owners, []bool{false, true}) {
			t.Errorf("hasTopic by shard = %v, want [false true]", owners)
		}
	})
}
