package clients

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// python is Debian's interpreter, which can import the package python3-redis.
const python = "/usr/bin/python3"

func TestRedisPy(t *testing.T) {
	t.Parallel()
	need(t, python, "-c", "import redis")
	run(t, command(t, python, "clients.py", start(t).Nodes[1].Client))
}

func TestIORedis(t *testing.T) {
	t.Parallel()
	need(t, "node", "-e", "require('ioredis')")
	run(t, command(t, "node", "clients.js", "ioredis", start(t).Nodes[1].Client))
}

func TestNodeRedis(t *testing.T) {
	t.Parallel()
	need(t, "node", "-e", "require('redis')")
	run(t, command(t, "node", "clients.js", "redis", start(t).Nodes[1].Client))
}

// session lists commands for redis-cli, each with its expected output.
const session = `
SET s v                     | OK
GET s                       | "v"
GET none                    | (nil)
HSET h a 1 b 2              | (integer) 2
HGET h b                    | "2"
RPUSH l x y                 | (integer) 2
LRANGE l 0 -1               | 1) "x" 2) "y"
SADD m x x                  | (integer) 1
SMEMBERS m                  | 1) "x"
ZADD z 1.5 one 2 two        | (integer) 2
ZRANGE z 0 -1 WITHSCORES    | 1) "one" 2) "1.5" 3) "two" 4) "2"
INCR l                      | (error) WRONGTYPE Operation against a key holding the wrong kind of value
WATCH s                     | OK
SET s changed               | OK
MULTI                       | OK
SET s lost                  | QUEUED
EXEC                        | (nil)
WATCH s                     | OK
MULTI                       | OK
SET s won                   | QUEUED
GET s                       | QUEUED
EXEC                        | 1) OK 2) "won"
`

func TestRedisCLI(t *testing.T) {
	t.Parallel()
	need(t, "redis-cli", "--version")
	var commands, replies strings.Builder
	for line := range strings.Lines(strings.TrimSpace(session)) {
		words, reply, _ := strings.Cut(line, "|")
		commands.WriteString(words + "\n")
		replies.WriteString(reply)
	}
	// Without a terminal, redis-cli omits types by default.
	cli := command(t, "redis-cli", append(options(t, start(t).Nodes[1]), "--no-raw")...)
	cli.Stdin = strings.NewReader(commands.String())

	// After a reply that took half a second or more, redis-cli prints the elapsed time.
	out := regexp.MustCompile(`(?m)^\(\d+\.\d\ds\)$`).ReplaceAllString(run(t, cli), "")
	if got, want := strings.Fields(out), strings.Fields(replies.String()); !slices.Equal(got, want) {
		t.Errorf("redis-cli printed\n%s\nwant\n%s", out, replies.String())
	}
}

// TestRedisBenchmark runs all tests of redis-benchmark, which exits at the first error. It checks only compatibility, so it
// sends few requests.
func TestRedisBenchmark(t *testing.T) {
	t.Parallel()
	need(t, "redis-benchmark", "--version")
	args := append(options(t, start(t).Nodes[1]), "-P", "16", "-n", "10000", "--csv")
	out := run(t, command(t, "redis-benchmark", args...))
	if last := "MSET (10 keys)"; !strings.Contains(out, last) {
		t.Errorf("no result for %s:\n%s", last, out)
	}
}
