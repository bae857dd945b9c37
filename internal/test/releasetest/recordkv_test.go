package releasetest_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/releasetest"
)

// recordKV records example/kv with two groups, two databases, and the data types that the release
// has. Member 3 misses the last 50 keys.
func recordKV(t *testing.T, release releasetest.Release, archive string) {
	const keys = 500
	binary := releasetest.Build(t, releasetest.Checkout(t, root, release.Commit), "./example/kv")
	recording := releasetest.Recording[[]releasetest.RedisRead]{Dir: t.TempDir()}
	c := newCluster(t, binary, recording.Dir, "[snapshot]\nentries = 100\n", false)
	c.StartAll()
	c.Ready()

	// repeat retries commands that every release has, and that are idempotent.
	repeat := func(commands ...string) (reply string) {
		releasetest.Retry(t, func() (err error) {
			reply, err = releasetest.Redis(t, c.Nodes[0].Client, commands...)
			return err
		})
		return reply
	}
	// try sends a command once, and reports whether the release has it.
	try := func(command string) (reply string, isKnown bool) {
		reply, err := releasetest.Redis(t, c.Nodes[0].Client, command)
		if err != nil && strings.Contains(err.Error(), "unknown command") {
			return "", false
		}
		must(t, err)
		return reply, true
	}

	releasetest.Retry(t, func() error {
		got, err := post(t, c.Nodes[0].Admin, request{Path: "/v1/groups", Body: `{"group":9}`})
		if err == nil && got.Status != http.StatusOK {
			err = fmt.Errorf("create a group: %+v", got)
		}
		return err
	})
	repeat("select 9", "set grouped yes")
	for i := range keys {
		if i == keys-50 {
			c.Kill(c.Nodes[2])
		}
		repeat(fmt.Sprintf("set key:%d %s%[1]d", i, strings.Repeat("v", i%50)))
		if i%100 == 99 { // some of each are in a snapshot, and the last in the log
			try("incr hits")
			try(fmt.Sprint("del key:", i-15))
			try(fmt.Sprint("hset user name n", i))
			try(fmt.Sprint("rpush jobs j", i))
			try(fmt.Sprintf("zadd ranks %d b", i))
			try("xadd events * a 1")
		}
	}
	repeat("select 1", "set db one")

	add := func(reply string, commands ...string) {
		read := releasetest.RedisRead{Commands: commands, Reply: reply}
		recording.Responses = append(recording.Responses, read)
	}
	reads := [][]string{{"get hits"}, {"select 1", "get db"}, {"get db"}, {"select 9", "get grouped"}}
	for i := 0; i < keys; i += 7 {
		reads = append(reads, []string{fmt.Sprint("get key:", i)})
	}
	for _, read := range reads {
		add(repeat(read...), read...)
	}
	for _, read := range []string{"hget user name", "lindex jobs 1", "zscore ranks b", "xlen events"} {
		if reply, isKnown := try(read); isKnown {
			add(reply, read)
		}
	}

	harness.Kill(c.Nodes...)
	recording.Time = time.Now().UTC()
	recording.Pack(t, archive)
}
