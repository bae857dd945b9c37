//go:build linux || darwin

package main

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/resptest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// Each burst tries to write twice the memory limit in 4 MiB values, and is sent through a follower.
func TestBurstsStayWithinTheMemoryLimit(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	c := proctest.New(t, proctest.Self(t), 3, "[limits]\nmemory = \"96MiB\"\n")
	c.StartAll()
	c.Ready()
	address := c.Nodes[c.AwaitLeader().ID%3].Client
	send := func(commands string) string {
		conn, err := resptest.Dial(address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(time.Minute))
		if _, err := io.WriteString(conn, commands+"\nquit\n"); err != nil {
			t.Fatal(err)
		}
		responses, _ := io.ReadAll(conn.In) // the node may close the connection after a timeout
		return string(responses)
	}
	c.Await("the transaction memory budget is enforced", func() bool { // once the members have announced their commands
		return strings.Contains(send("multi\nsetrange a 11000000 x\nsetbit b 1 1\ndel a\nexec"), errTransactionMemory.Error())
	})
	for _, burst := range []struct{ before, command, after string }{
		{command: "setbit # 33554432 1"},
		{command: "copy source #"},
		{command: `eval "redis.call('setrange', KEYS[1], 2^22, 'x')" 1 #`},
		{"multi\n", "setrange # 4194304 x", "exec"},
	} {
		c.Await("the store has only the source", func() bool {
			return send("flushall\nsetrange source 4194304 x") == "+OK\r\n:4194305\r\n+OK\r\n"
		})
		commands := burst.before
		for i := range 48 {
			commands += strings.ReplaceAll(burst.command, "#", fmt.Sprint(i)) + "\n"
		}
		send(commands + burst.after)
		keys := 0
		c.Await("the keys are counted", func() bool {
			_, err := fmt.Sscanf(send("dbsize"), ":%d", &keys)
			return err == nil
		})
		if t.Logf("%s: %d keys", burst.command, keys); keys*4 > 96*8/10 {
			t.Errorf("%s: state size = %d MiB, want at most 80%% of the memory limit", burst.command, keys*4)
		}
	}
}

func TestCopiesShareNoMemory(t *testing.T) {
	const size = 1 << 20
	s, long := newStore(), strings.Repeat("x", size)
	perform(t, s, "set", "text", long)
	perform(t, s, "zadd", "zset", "1", long)
	perform(t, s, "sadd", "set", long)
	for _, line := range []string{"copy text a", "copy set b", "sunionstore c set", "zrangestore d zset 0 0", "sort set alpha store e"} {
		if got := allocatedBy(func() { perform(t, s, strings.Fields(line)...) }); got < size {
			t.Errorf("%s allocated %d bytes, want at least 1 MiB", line, got)
		}
	}
}

func TestRestoreAllocatesAValueOnce(t *testing.T) {
	const size = 9_000_000
	s := newStore()
	run(s, fmt.Sprintf("setrange k %d x", size))
	in := bufio.NewReader(strings.NewReader(string(snapshot(t, s))))
	var err error
	if got := allocatedBy(func() { err = s.Restore(in) }); err != nil || got > size*5/4 {
		t.Errorf("Restore allocated %d bytes, error %v; want at most 1.25 times the value's size", got, err)
	}
}

// TestLongArgumentsOfScriptsAreNotCopied passes a long argument at each position of each read. The documented limit allows one copy.
func TestLongArgumentsOfScriptsAreNotCopied(t *testing.T) {
	const size = 1 << 20
	base, long := growthStore(t, 20, 2), strings.Repeat("X", size)
	eachGrowthRow(func(_, row string) {
		words := growthWords(row, 20, 2)
		if c, _, err := commands.resolve(words); err != nil || !c.isRead {
			return
		}
		for i := range words {
			h := &host{request: request{store: copyOf(base)}}
			h.selectDatabase(0)
			call := slices.Replace(slices.Clone(words), i, i+1, long)
			if got := allocatedBy(func() { _, _ = h.Run(call, nil) }); got > size*3/2 {
				t.Errorf("word %d of %s: allocated %d bytes, want at most 1.5 MiB", i, row, got)
			}
		}
	})
}

func TestScriptsAreChargedForRemovals(t *testing.T) {
	const n = 1000
	base := growthStore(t, n, 1)
	for _, line := range []string{"ltrim list 1 0", "zremrangebyrank zset 0 -1", "xtrim stream maxlen 0", "xadd stream maxlen 0 * f v",
		"xgroup delconsumer stream busy c"} {
		s := copyOf(base)
		if _, err := s.Apply(statemachine.Meta{Time: recorded}, server.NewCommand(budgetCommand, "begin", "0")); err != nil {
			t.Fatal(err)
		}
		timeCall(t, s, strings.Fields("eval redis.call(unpack(ARGV)) 0 "+line))
		if got := s.entry.transaction.steps; got < n*elementSteps {
			t.Errorf("%s was charged %d steps, want at least elementSteps per element", line, got)
		}
	}
}

func TestSortRangeIsLinear(t *testing.T) {
	const n = 50_000
	for _, from := range []int{0, n / 2, n - 10} {
		all, compared := make([]sortItem, n), 0
		for i, index := range rand.New(rand.NewPCG(1, 2)).Perm(n) {
			all[i].index = index
		}
		sortRange(all, from, from+10, 32, func(a, b sortItem) int { compared++; return a.index - b.index })
		for i := from; i < from+10; i++ {
			if all[i].index != i || compared > 8*n {
				t.Fatalf("all[%d].index = %d after %d comparisons, want sorted order within 8n comparisons", i, all[i].index, compared)
			}
		}
	}
}

func TestLongStringIsHashedOncePerChange(t *testing.T) {
	s := newFixedClockStore()
	for _, line := range []string{"setrange k 9000 x", "setbit k 1 1", "append k x"} {
		run(s, line)
		s.VersionIn(0, "k")
		text, _ := s.databases[0].values.Get("k")
		if cached, want := (stringValue{sum: text.sum}).hash(), (stringValue{flat: text.String()}).hash(); cached != want {
			t.Errorf("after %s the cached hash is %d, want %d", line, cached, want)
		}
	}
}

// BenchmarkGrowthOfSource fails if the time of EVALSHA or FCALL depends on the length of the source.
func BenchmarkGrowthOfSource(b *testing.B) {
	fastest := map[string][]time.Duration{"evalsha": {time.Hour, time.Hour}, "fcall": {time.Hour, time.Hour}}
	for b.Loop() {
		for i, length := range []int{1000, 1_000_000} {
			s, comment := newStore(), "--"+strings.Repeat("x", length)
			perform(b, s, "function", "load", "#!lua name=l\nredis.register_function('f', function() end)"+comment)
			for command, name := range map[string]string{"evalsha": perform(b, s, "script", "load", comment), "fcall": "f"} {
				for range 10 {
					_, took := timeCall(b, s, []string{command, name, "0"})
					fastest[command][i] = min(fastest[command][i], took)
				}
			}
		}
	}
	for command, took := range fastest {
		if b.ReportMetric(float64(took[1])/float64(took[0]), "x/"+command); took[1] > 3*took[0] {
			b.Errorf("%s with a short and a long source took %v, want a ratio of at most 3", command, took)
		}
	}
}
