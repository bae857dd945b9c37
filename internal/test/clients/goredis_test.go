package clients

import (
	"errors"
	"fmt"
	"testing"

	"github.com/redis/go-redis/v9"
)

func TestGoRedis(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	db := redis.NewClient(withLongTimeouts(&redis.Options{Addr: start(t).Nodes[1].Client}))
	defer db.Close()

	want(t, "OK")(db.Set(ctx, "s", "v", 0).Result())
	want(t, "v")(db.Get(ctx, "s").Result())
	want(t, 2.5)(db.IncrByFloat(ctx, "f", 2.5).Result())
	want(t, int64(2))(db.HSet(ctx, "h", "a", 1, "b", 2).Result())
	want(t, map[string]string{"a": "1", "b": "2"})(db.HGetAll(ctx, "h").Result())
	want(t, int64(2))(db.RPush(ctx, "l", "x", "y").Result())
	want(t, []string{"x", "y"})(db.LRange(ctx, "l", 0, -1).Result())
	want(t, int64(2))(db.SAdd(ctx, "m", "x", "y", "x").Result())
	want(t, map[string]struct{}{"x": {}, "y": {}})(db.SMembersMap(ctx, "m").Result())
	want(t, true)(db.SIsMember(ctx, "m", "x").Result())
	scores := []redis.Z{{Score: 1.5, Member: "one"}, {Score: 2, Member: "two"}}
	want(t, int64(2))(db.ZAdd(ctx, "z", scores...).Result())
	want(t, scores)(db.ZRangeWithScores(ctx, "z", 0, -1).Result())

	if err := db.Get(ctx, "none").Err(); !errors.Is(err, redis.Nil) {
		t.Errorf("GET of a missing key = %v, want redis.Nil", err)
	}
	if err := db.Incr(ctx, "l").Err(); !redis.HasErrorPrefix(err, "WRONGTYPE") {
		t.Errorf("INCR of a list = %v, want WRONGTYPE", err)
	}

	for _, changed := range []bool{true, false} {
		err := db.Watch(ctx, func(tx *redis.Tx) error {
			if changed {
				want(t, "OK")(db.Set(ctx, "s", "changed", 0).Result())
			}
			_, err := tx.TxPipelined(ctx, func(p redis.Pipeliner) error { return p.Append(ctx, "s", "+").Err() })
			return err
		}, "s")
		if lost := errors.Is(err, redis.TxFailedErr); lost != changed || !lost && err != nil {
			t.Errorf("transaction (watched key changed: %t): unexpected result %v", changed, err)
		}
	}
	want(t, "changed+")(db.Get(ctx, "s").Result())

	replies, err := db.Pipelined(ctx, func(p redis.Pipeliner) error {
		for range 100 {
			p.Incr(ctx, "n")
			p.Get(ctx, "n")
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for i := range 100 {
		want(t, int64(i+1))(replies[2*i].(*redis.IntCmd).Result())
		want(t, fmt.Sprint(i+1))(replies[2*i+1].(*redis.StringCmd).Result())
	}
}
