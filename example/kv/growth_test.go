//go:build linux || darwin

package main

import (
	"math"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/connectraft/connect/statemachine"
)

// growthRows maps each complexity that Redis documents to sample commands, which run on a growthStore. N is the size of the
// stored values and the number of keys, and M the number of arguments or of requested elements.
//
// In a call, the words in braces are repeated M times with # counting from 0. Calls before a semicolon prepare the last one.
var growthRows = map[string]string{
	"O(1)": `set k v | set k v ex 9 | setnx k v | setex k 9 v | psetex k 9 v | getset key:1 v | getdel key:1 | getex key:1 ex 9
		append text x | setrange text 5000 x | strlen text | getrange text 5000 5009 | substr text 5000 5009 | set text v nx
		setbit text 50000 1 | getbit text 50000 | bitcount text 5000 5009 | bitpos text 1
		incr key:1 | decr key:1 | incrby key:1 2 | decrby key:1 2 | incrbyfloat key:1 2
		expire text 9 | pexpire text 9 | expireat text 9999999999 | pexpireat text 9999999999999 | expire text 9; persist text
		ttl text | pttl text | expiretime text | pexpiretime text | time | type hash | dbsize | randomkey | scan 0
		rename hash k | renamenx text k | move zset 1 | swapdb 0 1 | memory usage hash | memory help
		hsetnx hash f v | hincrby hash 1 1 | hincrbyfloat hash 1 1 | hget hash 1 | hlen hash | hexists hash 1 | hstrlen hash 1
		hscan hash 0 | llen list | lmove list k left right | rpoplpush list k | blmove list k left right 0 | brpoplpush list k 0
		lset list 0 v | lindex list 0 | ltrim list 1 -1 | smove set k 1 | sismember set 1 | scard set | sscan set 0
		zscore zset 1 | zcard zset | zscan zset 0 | xlen stream | xsetid stream 9999999 | xtrim stream minid 2
		xgroup create stream k 0 | xgroup setid stream busy 0 | xgroup createconsumer stream busy k | xgroup help
		xinfo stream stream | xinfo groups stream | xinfo consumers stream busy | xinfo help | xpending stream busy
		publish c m | spublish c m | script load return | script flush | script kill | function flush | function kill | function list
		function load LIBRARY | function load LIBRARY; function delete l`,
	"O(log N)": `zincrby zset 1 1 | zrank zset 500 | zrevrank zset 500 | zcount zset 1 N | zlexcount names - +
		bzpopmin zset 0 | bzpopmax zset 0`,
	"O(N)": `get text | bitcount text | bitpos zeros 1 | bitop not k text | lcs short key:1 | keys * | flushdb | flushall | copy hash k
		hgetall hash | hkeys hash | hvals hash | linsert list before none v | lrem list 0 none | lpos list none | ltrim list 0 0
		sort list limit 500 10
		smembers set | sinter set set | xgroup destroy stream busy | xgroup delconsumer stream busy c | xtrim stream maxlen 0`,
	"O(N log N)": `sort list | sort_ro list by key:* | sort set store k | zinter 2 zset set`,
	"O(M)": `mset {k# v} | msetnx {k# v} | mget {key:#} | del {key:#} | unlink {key:#} | exists {key:#} | touch {key:#}
		bitfield text {incrby u8 1#00 1} | bitfield k {set i64 1#00 1} | bitfield_ro text {get u8 1#00} | pfadd sketch:0 {#} | pfcount {sketch:#} | pfmerge k {sketch:#}
		hset hash {f# v} | hmset hash {f# v} | hdel hash {#} | hmget hash {#} | hrandfield hash M
		lpush list {v} | rpush list {v} | lpushx list {v} | rpushx list {v} | lpop list M | rpop list M | lrange list 0 M
		lmpop 1 list left count M | blmpop 0 1 list left count M | blpop {none#} list 0 | brpop {none#} list 0
		sadd set {m#} | srem set {#} | spop set M | smismember set {#} | srandmember set M | zmscore zset {#} | zrandmember zset M
		sinter {set} set:0 | sintercard M {set} limit 1 | sinterstore k {set} set:0 | sdiff set:0 {set}
		zintercard M {zset} limit 1 | zinterstore k M {set:#}
		xadd stream * {f v} | xdel stream {1#} | xrange stream - + count M | xrevrange stream + - count M
		xread count M streams stream 0 | xreadgroup group idle c count M streams stream > | xack stream busy {1#}
		xpending stream busy - + M | xautoclaim stream busy d 0 0 count M | script exists {#}
		eval return 0 {#} | eval_ro return 0 {#} | script load return; evalsha DIGEST 0 {#} | script load return; evalsha_ro DIGEST 0 {#}
		function load LIBRARY; fcall f 0 {#} | function load LIBRARY; fcall_ro f 0 {#}`,
	"O(M log N)": `zadd zset {# m#} | zrem zset {#} | zpopmin zset M | zpopmax zset M | zmpop 1 zset min count M
		bzmpop 0 1 zset min count M | xclaim stream busy d 0 {1#}`,
	"O(log N + M)": `zrange zset 0 M | zrevrange zset 0 M | zrangebyscore zset 0 M | zrevrangebyscore zset M 0
		zrangebylex names - + limit 0 M | zrevrangebylex names + - limit 0 M | zrangestore k zset 0 M
		sort zset by nosort limit 5 M | sort list by nosort desc limit 5 M
		zremrangebyrank zset 0 M | zremrangebyscore zset 0 M | zadd k {0 #}; zremrangebylex k - +`,
	"O(N + M)": `sunion set {set:#} | sunionstore k set {set:#} | sdiff set {set:#} | sdiffstore k set {set:#}
		bitop or k text {key:#}`,
	"O(N log N + M)": `zunion M+1 zset {set:#} | zunionstore k M+1 zset {set:#} | zdiff M+1 zset {set:#} | zdiffstore k M+1 zset {set:#}`,
}

// growthStore returns a store with a value of size n for each type, and m small sets and HyperLogLog sketches.
func growthStore(t testing.TB, n, m int) *store {
	s := newFixedClockStore()
	s.SetDatabases(1<<databaseCount - 1)
	for _, fill := range []struct {
		times int
		line  string
	}{
		{n, "mset key:# 1; hset hash # 1; rpush list #; sadd set #; zadd zset # #; zadd names 0 #; xadd stream 1# f v; append short x"},
		{m, "sadd set:# #; pfadd sketch:# #"},
		{1, "setrange zeros N00 \x00; setrange text N00 x; setbit text 0 1; xgroup create stream idle 0; xgroup create stream busy 0; " +
			"xreadgroup group busy c streams stream >"},
	} {
		for i := range fill.times {
			for line := range strings.SplitSeq(strings.NewReplacer("#", strconv.Itoa(i), "N", strconv.Itoa(n)).Replace(fill.line), ";") {
				timeCall(t, s, strings.Fields(line))
			}
		}
	}
	return s
}

// growthWords expands one call of growthRows.
func growthWords(call string, n, m int) (words []string) {
	before, rest, _ := strings.Cut(call, "{")
	repeated, after, _ := strings.Cut(rest, "}")
	words = strings.Fields(before)
	for i := range m {
		words = append(words, strings.Fields(strings.ReplaceAll(repeated, "#", strconv.Itoa(i)))...)
	}
	words = append(words, strings.Fields(after)...)
	names := map[string]string{"N": strconv.Itoa(n), "M": strconv.Itoa(m), "M+1": strconv.Itoa(m + 1),
		"DIGEST":  "63143b6f8007b98c53ca2149822777b3566f9241",
		"LIBRARY": "#!lua name=l\nredis.register_function{function_name='f', callback=function() end, flags={'no-writes'}}"}
	for i, word := range words {
		if value, ok := names[word]; ok {
			words[i] = value
		}
	}
	return words
}

// timeCall runs a command and returns its name and duration. It fails the test on any error but NOTBUSY.
func timeCall(t testing.TB, s *store, words []string) (name string, took time.Duration) {
	c, call, err := commands.resolve(words)
	if err != nil {
		t.Fatalf("%.9q: %v", words, err)
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	startCPU, start := threadTime(t), time.Now()
	if c.isRead {
		_, err = s.Query(call)
	} else {
		_, err = s.Apply(statemachine.Meta{Time: recorded}, call)
	}
	took = min(time.Since(start), threadTime(t)-startCPU) // wall time is more precise, but CPU time excludes other processes
	if err != nil && !strings.HasPrefix(err.Error(), "NOTBUSY") {
		t.Fatalf("%.9q: %v", words[:min(len(words), 9)], err)
	}
	return c.name, took
}

func threadTime(t testing.TB) time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &now); err != nil {
		t.Fatal(err)
	}
	return time.Duration(now.Nano())
}

// copyOf returns a store with the same keys in database 0.
func copyOf(base *store) *store {
	s := *base
	s.databases[0], s.freezes = base.databases[0].frozen(), base.freezes+1
	return &s
}

// timeRow runs the calls of a row, and times the last.
func timeRow(t testing.TB, s *store, row string, n, m int) (name string, took time.Duration) {
	for call := range strings.SplitSeq(row, ";") {
		name, took = timeCall(t, s, growthWords(call, n, m))
	}
	return name, took
}

func eachGrowthRow(f func(complexity, row string)) {
	var all [][2]string
	for complexity, rows := range growthRows {
		for _, row := range strings.FieldsFunc(rows, func(r rune) bool { return r == '|' || r == '\n' }) {
			all = append(all, [2]string{complexity, strings.TrimSpace(row)})
		}
	}
	slices.SortFunc(all, func(a, b [2]string) int { return strings.Compare(a[1], b[1]) })
	for _, row := range all {
		f(row[0], row[1])
	}
}

func TestEveryCommandHasAGrowthRow(t *testing.T) {
	base, hasRow := growthStore(t, 20, 2), map[string]bool{}
	eachGrowthRow(func(_, row string) {
		name, _ := timeRow(t, copyOf(base), row, 20, 2)
		hasRow[name] = true
	})
	for name := range commands {
		if !hasRow[name] {
			t.Errorf("%s has no call in growthRows", name)
		}
	}
}

// BenchmarkGrowth reports how much longer each command takes with ten times N, ten times M, and both. It fails if the ratio far exceeds
// Redis's documented complexity. The margin covers logarithmic factors and CPU caches. Run it with -benchtime 20x; the fastest run counts.
func BenchmarkGrowth(b *testing.B) {
	const n, m, margin = 2000, 100, 4
	small, large := growthStore(b, n, 10*m), growthStore(b, 10*n, 10*m)
	eachGrowthRow(func(complexity, row string) {
		linear := strings.ReplaceAll(complexity, "log N", "")
		byN, byM := 1+9*boolToInt(strings.Contains(linear, "N")), 1+9*boolToInt(strings.Contains(linear, "M"))
		inputs := []struct {
			unit          string
			base          *store
			n, m, allowed int
		}{{"", small, n, m, 1}, {"x/10N", large, 10 * n, m, byN}, {"x/10M", small, n, 10 * m, byM}, {"x/10NM", large, 10 * n, 10 * m, max(byN, byM)}}
		b.Run(row+" "+complexity, func(b *testing.B) {
			fastest := slices.Repeat([]time.Duration{math.MaxInt64}, len(inputs))
			defer debug.SetGCPercent(debug.SetGCPercent(400))
			for round := 0; b.Loop(); round++ {
				// Let the later rounds reuse memory. Otherwise only the large inputs may pay for page faults, which cost
				// several times as much as copying a page.
				if round == 10 {
					runtime.GC()
				}
				for i, in := range inputs {
					_, took := timeRow(b, copyOf(in.base), row, in.n, in.m)
					fastest[i] = min(fastest[i], took)
				}
			}
			b.ReportMetric(float64(fastest[0]), "ns/op")
			for i, in := range inputs[1:] {
				ratio := float64(fastest[1+i]) / float64(fastest[0])
				b.ReportMetric(ratio, in.unit)
				if ratio > float64(margin*in.allowed) {
					b.Errorf("slowdown = %.1f %s, but %s allows a factor of %d", ratio, in.unit, complexity, in.allowed)
				}
			}
		})
	})
}

// BenchmarkStepsOfCommands reports the time per charged step when a script calls a command on large values.
func BenchmarkStepsOfCommands(b *testing.B) {
	const n, m = 20_000, 100
	base := growthStore(b, n, m)
	eachGrowthRow(func(_, row string) {
		if strings.Contains(row, ";") {
			return
		}
		b.Run(row, func(b *testing.B) {
			fastest := math.Inf(1)
			for b.Loop() {
				s := copyOf(base)
				_, took := timeCall(b, s, append([]string{"eval", "redis.pcall(unpack(ARGV))", "0"}, growthWords(row, n, m)...))
				fastest = min(fastest, float64(took)/float64(s.entry.budget.Total()))
			}
			b.ReportMetric(fastest, "ns/step")
		})
	})
}
