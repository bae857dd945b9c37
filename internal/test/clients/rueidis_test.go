package clients

import (
	"strings"
	"testing"

	"github.com/redis/rueidis"
)

func TestRueidis(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	db, err := rueidis.NewClient(withLongRueidisTimeouts(rueidis.ClientOption{InitAddress: []string{start(t).Nodes[1].Client}}))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	do := func(words ...string) rueidis.RedisResult { return db.Do(ctx, db.B().Arbitrary(words...).Build()) }

	want(t, "OK")(do("SET", "s", "v").ToString())
	want(t, "v")(do("GET", "s").ToString())
	want(t, int64(2))(do("HSET", "h", "a", "1", "b", "2").AsInt64())
	want(t, map[string]string{"a": "1", "b": "2"})(do("HGETALL", "h").AsStrMap())
	want(t, int64(2))(do("RPUSH", "l", "x", "y").AsInt64())
	want(t, []string{"x", "y"})(do("LRANGE", "l", "0", "-1").AsStrSlice())
	want(t, int64(1))(do("SADD", "m", "x", "x").AsInt64())
	want(t, []string{"x"})(do("SMEMBERS", "m").AsStrSlice())
	want(t, int64(2))(do("ZADD", "z", "1.5", "one", "2", "two").AsInt64())
	want(t, []rueidis.ZScore{{Member: "one", Score: 1.5}, {Member: "two", Score: 2}})(
		do("ZRANGE", "z", "0", "-1", "WITHSCORES").AsZScores())

	if err := do("GET", "none").Error(); !rueidis.IsRedisNil(err) {
		t.Errorf("GET of a missing key = %v, want a nil reply", err)
	}
	if e, ok := rueidis.IsRedisErr(do("INCR", "l").Error()); !ok || !strings.HasPrefix(e.Error(), "WRONGTYPE ") {
		t.Errorf("INCR of a list = %v, want WRONGTYPE", e)
	}

	for _, changed := range []bool{true, false} {
		err := db.Dedicated(func(tx rueidis.DedicatedClient) error {
			want(t, "OK")(tx.Do(ctx, tx.B().Watch().Key("s").Build()).ToString())
			if changed {
				want(t, "OK")(do("SET", "s", "changed").ToString())
			}
			replies := tx.DoMulti(ctx, tx.B().Multi().Build(), tx.B().Append().Key("s").Value("+").Build(),
				tx.B().Exec().Build())
			return replies[2].Error()
		})
		if lost := rueidis.IsRedisNil(err); lost != changed || !lost && err != nil {
			t.Errorf("transaction (watched key changed: %t): unexpected result %v", changed, err)
		}
	}
	want(t, "changed+")(do("GET", "s").ToString())

	var pipeline rueidis.Commands
	for range 100 {
		pipeline = append(pipeline, db.B().Incr().Key("n").Build(), db.B().Get().Key("n").Build())
	}
	for i, reply := range db.DoMulti(ctx, pipeline...) {
		want(t, int64(i/2+1))(reply.AsInt64())
	}
}
