package clients

import (
	"fmt"
	"testing"
	"time"

	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidislock"

	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
)

func rueidisOn(n *proctest.Node) rueidis.ClientOption {
	return withLongRueidisTimeouts(rueidis.ClientOption{InitAddress: []string{n.Client}, ForceSingleClient: true})
}

func TestRueidisCaches(t *testing.T) {
	t.Parallel()
	ctx, cluster := t.Context(), start(t)
	var dbs [2]rueidis.Client
	for i := range dbs {
		db, err := rueidis.NewClient(rueidisOn(cluster.Nodes[i]))
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		dbs[i] = db
	}
	get := func() rueidis.RedisResult { return dbs[0].DoCache(ctx, dbs[0].B().Get().Key("k").Cache(), time.Hour) }
	for i := range 10 {
		value, writer := fmt.Sprint(i), dbs[i%2]
		want(t, "OK")(writer.Do(ctx, writer.B().Set().Key("k").Value(value).Build()).ToString())
		err := waittest.Until(func() string { return "" }, func() bool {
			reply := get()
			got, _ := reply.ToString()
			return got == value && reply.IsCacheHit()
		})
		if err != nil {
			t.Fatalf("waiting for the cached value %s: %v", value, err)
		}
	}
}

// A client that waits for a lock of rueidislock is woken only by an invalidation.
func TestRueidisLock(t *testing.T) {
	t.Parallel()
	ctx, cluster := t.Context(), start(t)
	var lockers [2]rueidislock.Locker
	for i := range lockers {
		locker, err := rueidislock.NewLocker(rueidislock.LockerOption{ClientOption: rueidisOn(cluster.Nodes[i]), NoLoopTracking: i == 1,
			KeyValidity: time.Hour, TryNextAfter: waittest.Timeout})
		if err != nil {
			t.Fatal(err)
		}
		defer locker.Close()
		lockers[i] = locker
	}
	release := func() {}
	for i := range 6 {
		time.AfterFunc(50*time.Millisecond, release) // probably while the other client is waiting
		held, next, err := lockers[i%2].WithContext(ctx, "lock")
		if err != nil || held.Err() != nil {
			t.Fatal(err, held)
		}
		if _, _, err := lockers[(i+1)%2].TryWithContext(ctx, "lock"); err == nil {
			t.Fatal("both clients hold the lock")
		}
		release = next
	}
	release()
}

func TestNodeRedisCaches(t *testing.T) {
	t.Parallel()
	need(t, "node", "-e", "require('redis')")
	cluster := start(t)
	run(t, command(t, "node", "caching.js", cluster.Nodes[0].Client, cluster.Nodes[1].Client))
}
