package main

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/resptest"
	"github.com/connectraft/connect/internal/test/waittest"
	"github.com/connectraft/connect/statemachine"
)

var (
	scriptN     = flag.Int("kv.scripts", 500, "how many scripts the tests of random scripts run")
	firstScript = flag.Int("kv.script", 0, "the number of the first random script")
)

// fillScript creates a value of every type.
const fillScript = `redis.call('set', 'a', '10') redis.call('hset', 'b', 'a', '1', 'c', 'x') redis.call('rpush', 'c', 'a', 'b', '1', 'a')
redis.call('sadd', 'd', 'a', 'b', '2') redis.call('zadd', 'key:1', 1, 'a', 2.5, 'b', 2.5, 'c')`

// dataScript returns the next random number and all data, in an order that does not depend on the server.
const dataScript = `local function sorted(t) table.sort(t) return t end
local all = {math.random(1e9)}
for _, key in ipairs(sorted(redis.call('keys', '*'))) do
	local kind, value = redis.call('type', key).ok
	if kind == 'string' then value = redis.call('get', key)
	elseif kind == 'list' then value = redis.call('lrange', key, 0, -1)
	elseif kind == 'set' then value = sorted(redis.call('smembers', key))
	elseif kind == 'zset' then value = redis.call('zrange', key, 0, -1, 'withscores')
	elseif kind == 'stream' then value = redis.call('xrange', key, '-', '+')
	else
		local fields = sorted(redis.call('hkeys', key))
		value = {fields, redis.call('hmget', key, unpack(fields))}
	end
	all[#all + 1] = {key, kind, value, redis.call('ttl', key) >= 0}
end
return all`

// TestRandomScriptsOnReplicas compares the responses and snapshots of two stores, one of which is frequently restored from its
// snapshot.
func TestRandomScriptsOnReplicas(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	g, steady, restored := readGrammar(t), newMachine(t), newMachine(t)
	apply := func(number int, words []string) {
		meta := statemachine.Meta{Index: uint64(number), Time: recorded.Add(time.Duration(number) * time.Second)}
		command := client.Command(words[0], words[1:]...)
		want, err := steady.Apply(meta, command)
		if err != nil || bytes.Contains(want, []byte("fault of the server")) {
			t.Fatalf("script %d: %q, %v\n%s", number, want, err, words[1])
		}
		if got, err := restored.Apply(meta, command); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("script %d: one store returned %q, the other %q, %v\n%s", number, want, got, err, words[1])
		}
	}
	for number := *firstScript; number < *firstScript+*scriptN; number++ {
		if number%100 == 0 {
			apply(number, []string{"flushall", "sync"})
			apply(number, []string{"script flush", "sync"})
			apply(number, []string{"eval", fillScript, "0"})
		}
		apply(number, g.draw(number).command())
		var want, got bytes.Buffer
		if err := steady.Snapshot(&want); err != nil {
			t.Fatal(err)
		}
		if err := restored.Snapshot(&got); err != nil || !bytes.Equal(got.Bytes(), want.Bytes()) {
			t.Fatalf("the snapshots differ after script %d: %v", number, err)
		}
		if number%7 == 0 {
			restored = newMachine(t)
			if err := restored.Restore(&got); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// TestRandomScriptsWithRedis compares the raw RESP2 and RESP3 responses of a node and a Redis server, and their data after each
// script. Any difference fails the test. The grammar documents what the scripts avoid.
func TestRandomScriptsWithRedis(t *testing.T) {
	compareRuns(t, *scriptN, func(s *randomScript) [][]string { return [][]string{s.command()} })
}

// TestRandomScriptsAsFunctions is like TestRandomScriptsWithRedis, but runs each script as the body of a function.
func TestRandomScriptsAsFunctions(t *testing.T) {
	compareRuns(t, (*scriptN+9)/10, func(s *randomScript) [][]string {
		library := "#!lua name=l\nredis.register_function('f', function(KEYS, ARGV) " + string(s.source) + "\nend)"
		return [][]string{{"function", "flush"}, {"function", "load", library}, append([]string{"fcall", "f"}, s.command()[2:]...)}
	})
}

// compareRuns runs count random scripts on a node and on Redis, and compares the responses and the resulting data. run returns the
// commands that execute a script.
func compareRuns(t *testing.T, count int, run func(*randomScript) [][]string) {
	if *redis == "" {
		t.Skip("needs a running Redis to compare with: give its address with -kv.redis")
	}
	c := proctest.New(t, proctest.Self(t), 1, "")
	c.StartAll()
	c.Ready()
	g, ours, theirs := readGrammar(t), dialRaw(t, c.Nodes[0].Client), dialRaw(t, *redis)
	const batch = 50
	equal, failing := 0, 0
	for first, end := *firstScript, *firstScript+count; first < end; first += batch {
		var scripts []*randomScript
		var spans [][2]int // ranges of the commands whose responses are compared
		commands := [][]string{{"script", "flush"}}
		for number := first; number < min(first+batch, end); number++ {
			s := g.draw(number)
			commands = append(commands, []string{"hello", strconv.Itoa(2 + number%2)}, []string{"flushall"},
				[]string{"eval", "math.randomseed(ARGV[1]) " + fillScript, "0", strconv.Itoa(number)})
			start := len(commands)
			commands = append(append(commands, run(s)...), []string{"eval", dataScript, "0"})
			scripts, spans = append(scripts, s), append(spans, [2]int{start, len(commands)})
		}
		got, want := ours.pipeline(t, commands), theirs.pipeline(t, commands)
		for i, s := range scripts {
			start, end := spans[i][0], spans[i][1]
			compared := func(responses []string) string {
				responses[end-2] = thrownAddress.ReplaceAllString(responses[end-2], "$1")
				return strings.Join(responses[start:end], "")
			}
			if ours, theirs := compared(got), compared(want); ours != theirs {
				t.Errorf("script %d, RESP%d:\n%s\n%s", first+i, 2+(first+i)%2, s.source, firstDifference(ours, theirs))
			} else if equal++; want[end-2][0] == '-' {
				failing++
			}
		}
	}
	t.Logf("%d of %d scripts match, %d of them with an error", equal, count, failing)
}

// thrownAddress matches the error of a script that has thrown a function, up to the end of its address.
var thrownAddress = regexp.MustCompile(`^(-ERR function: 0x)[0-9a-f]+`)

func firstDifference(got, want string) string {
	at := 0
	for at < min(len(got), len(want)) && got[at] == want[at] {
		at++
	}
	around := func(s string) string { return s[max(at-70, 0):min(at+90, len(s))] }
	return fmt.Sprintf("got   %q\nRedis %q", around(got), around(want))
}

// A rawConn returns unparsed responses.
type rawConn struct{ *resptest.Conn }

func dialRaw(t *testing.T, address string) rawConn {
	t.Helper()
	network := "tcp"
	if filepath.IsAbs(address) {
		network = "unix"
	}
	c, err := net.Dial(network, address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return rawConn{resptest.New(c)}
}

func (c rawConn) pipeline(t *testing.T, commands [][]string) []string {
	t.Helper()
	var request []byte
	for _, words := range commands {
		request = resp.AppendCommand(request, words)
	}
	if err := c.SetDeadline(time.Now().Add(waittest.Timeout)); err != nil {
		t.Fatal(err)
	}
	go c.Write(request) // a write error also fails the reads below
	responses := make([]string, len(commands))
	for i := range responses {
		var response strings.Builder
		if err := c.copyResponse(&response); err != nil {
			t.Fatalf("%s returned %q for %q: %v", c.RemoteAddr(), response.String(), commands[i], err)
		}
		responses[i] = response.String()
	}
	return responses
}

func (c rawConn) copyResponse(to *strings.Builder) error {
	line, err := c.In.ReadString('\n')
	if to.WriteString(line); err != nil {
		return err
	}
	size, _ := strconv.Atoi(strings.TrimSpace(line[1:]))
	switch line[0] {
	case '$', '=':
		if size >= 0 {
			_, err = io.CopyN(to, c.In, int64(size)+2)
		}
	case '%':
		size *= 2
		fallthrough
	case '*', '~':
		for ; size > 0 && err == nil; size-- {
			err = c.copyResponse(to)
		}
	}
	return err
}
