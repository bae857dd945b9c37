package main

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// hideTimes masks the array items that depend on the clock or on Redis's internal representation of streams.
func hideTimes(command string, items []string) {
	if command != "xpending" && command != "xinfo" {
		return
	}
	isInteger := func(i int) bool { return strings.HasPrefix(items[i], "(integer)") }
	if n := len(items); (n == 3 || n == 4) && isInteger(n-2) && isInteger(n-1) { // a delivery
		items[n-2] = "?"
	}
	for i := 1; i < len(items); i++ {
		if slices.Contains([]string{`"idle"`, `"seen-time"`, `"radix-tree-nodes"`}, items[i-1]) {
			items[i] = "?"
		}
	}
}

// expectAt runs commands at a Unix time in milliseconds. Each is followed by its expected response, formatted by fmt.Sprint.
func expectAt(t *testing.T, s *store, millis int64, steps ...string) {
	t.Helper()
	for step := range slices.Chunk(steps, 2) {
		if got := fmt.Sprint(runAt(s, time.UnixMilli(millis), step[0])); got != step[1] {
			t.Errorf("%s: got %.200s, want %s", step[0], got, step[1])
		}
	}
}

func TestStreamIDsFollowReplicatedTime(t *testing.T) {
	const highest = "18446744073709551615"
	s := newFixedClockStore()
	expectAt(t, s, 1000, "xadd s * f v", "1000-0", "xadd s * f v", "1000-1", "xadd s 2000-"+highest+" f v", "2000-"+highest)
	expectAt(t, s, 1500, "xadd s 2000-* f v", "error: "+errOldID.Error(), "xadd s * f v", "2001-0")
	expectAt(t, s, 3000, "xadd s * f v", "3000-0", "xtrim s maxlen 0", "5", "type s", "stream", "xadd s * f v", "3000-1",
		"xadd s "+highest+"-"+highest+" f v", highest+"-"+highest, "xadd s * f v", "error: "+errNoIDsLeft.Error())
}

func TestIdleTimes(t *testing.T) {
	s := newFixedClockStore()
	expectAt(t, s, 1000, "xgroup create s g 0 mkstream", "OK", "xadd s 1 f v", "1-0", "xreadgroup group g ann streams s >", "[s [[1-0 [f v]]]]")
	expectAt(t, s, 1400, "xclaim s g bob 401 1", "[]", "xpending s g idle 400 - + 1", "[[1-0 ann 400 1]]", "xpending s g idle 401 - + 1", "[]")
	expectAt(t, s, 1500, "xautoclaim s g bob 500 0 justid", "[0-0 [1-0] []]", "xclaim s g bob 0 1 idle 20 justid", "[1-0]")
	s.clock.elapsed = func() time.Duration { return 7 * time.Millisecond } // idle times advance between writes
	expectAt(t, s, 0, "xpending s g - + 1", "[[1-0 bob 27 1]]", "xinfo consumers s g", "[[name ann pending 0 idle 507] [name bob pending 1 idle 7]]")
}

func TestStreamsInScripts(t *testing.T) {
	const read = "redis.pcall('xread','streams','s',0)"
	expectAt(t, newStore(), 5, "eval return(redis.call('xadd','s','*','f','v')) 0", "5-0",
		"eval return("+read+") 0", "[[s [[5-0 [f v]]]]]", "eval redis.setresp(3);return("+read+".map.s) 0", "[[5-0 [f v]]]",
		"eval return(redis.pcall('xread','block',0,'streams','s',0).err) 0", "ERR xread command is not allowed with BLOCK option from scripts")
}

// The expected values match Redis with its default block size.
func TestStreamOfManyBlocks(t *testing.T) {
	s := newStore()
	for i := range 1000 {
		run(s, fmt.Sprintf("xadd s %d f v", i+1))
	}
	expectAt(t, s, 0, "xrange s 200 + count 2", "[[200-0 [f v]] [201-0 [f v]]]", "xrevrange s 201 - count 2", "[[201-0 [f v]] [200-0 [f v]]]",
		"xtrim s maxlen 955", "45", "xtrim s maxlen ~ 901", "0", "xtrim s maxlen ~ 850", "55", "xtrim s maxlen ~ 0 limit 299", "200",
		"xtrim s minid ~ 500", "100", "xdel s 500 501", "2", "xrange s 500 + count 1", "[[502-0 [f v]]]", "xtrim s minid 750", "347",
		"xlen s", "251")
}

// A blocked XREAD is retried when the key's version changes, and XREADGROUP when the group's version does.
func TestVersionsOfStreams(t *testing.T) {
	for line, want := range map[string]struct{ key, group bool }{
		"xadd s 2 f v": {true, true}, "del s": {true, true}, "set s v": {true, true}, "rename s t": {true, true},
		"xdel s 1": {true, false}, "xtrim s maxlen 0": {true, false}, "xgroup destroy s g": {false, true}, "xgroup setid s g 0": {false, true},
		"xack s g 1": {}, "xclaim s g bob 0 1": {}, "xgroup create s h 0": {}, "xdel s 5": {}, "xadd s 1 f v": {},
	} {
		s := newStore()
		expectAt(t, s, 0, "xgroup create s g 0 mkstream", "OK", "xadd s 1 f v", "1-0", "xreadgroup group g ann streams s >", "[s [[1-0 [f v]]]]")
		key, group := s.VersionIn(0, "s"), s.VersionIn(0, groupKey("s", "g"))
		run(s, line)
		if k, g := s.VersionIn(0, "s") != key, s.VersionIn(0, groupKey("s", "g")) != group; k != want.key || g != want.group {
			t.Errorf("%s changes the version of the key: %v, of the group: %v; want %v", line, k, g, want)
		}
	}
}

func TestStreamResponsesAreBounded(t *testing.T) {
	s, large := newStore(), strings.Repeat("x", poppedBytesMax*2/5)
	run(s, "xgroup create s g 0 mkstream")
	for range 5 {
		if _, err := s.Apply(statemachine.Meta{}, server.NewCommand("xadd", "s", "*", "f", large)); err != nil {
			t.Fatal(err)
		}
	}
	expectAt(t, s, 0, "xrange s - +", "error: "+errResponseTooLarge.Error(), "xinfo stream s full", "error: "+errResponseTooLarge.Error())
	for _, line := range []string{"xread streams s s 0 0", "xreadgroup group g ann streams s s > >", "xreadgroup group g ann streams s >",
		"xreadgroup group g ann streams s s 0 0"} {
		if found := run(s, line).(server.PairedMap); len(found) != 2 || len(found[1].([]any)) != 2 {
			t.Errorf("%s has %d streams, and %d entries of the first; want one with two", line, len(found)/2, len(found[1].([]any)))
		}
	}
	if claimed := run(s, "xclaim s g bob 0 0-1 0-2 0-3").([]any); len(claimed) != 2 {
		t.Errorf("XCLAIM has %d entries, want 2", len(claimed))
	}
	expectAt(t, s, 0, "xpending s g", "[4 0-1 0-4 [[ann 2] [bob 2]]]")
	if next := run(s, "xautoclaim s g cy 0 0-2").([]any)[0]; next != "0-4" {
		t.Errorf("XAUTOCLAIM cursor = %v, want 0-4", next)
	}
}

// Copies and snapshots of a stream share its blocks and groups. Modifying one copy must not affect the others.
func TestStreamCopiesAreIndependent(t *testing.T) {
	t.Parallel()
	shared, unshared, r := newFixedClockStore(), newFixedClockStore(), rand.New(rand.NewPCG(1, 2))
	var writing sync.WaitGroup
	defer writing.Wait()
	for range fulltest.Count(3, 30) {
		want, write := snapshot(t, shared), shared.Freeze()
		writing.Go(func() {
			var got bytes.Buffer
			if err := write(&got); err != nil || !bytes.Equal(got.Bytes(), want) {
				t.Errorf("the snapshot differs from the frozen state: %v", err)
			}
		})
		for range 200 {
			line := strings.Join(drawOf(r, `xadd Y * F F; xadd Y * F F; xadd Y * F F; xadd Y maxlen 150 * F F; xgroup create Y G 0 mkstream
				xreadgroup group G C count 2 streams Y >; xautoclaim Y G C 0 0 count 2; xgroup delconsumer Y G C; copy Y Y replace`), " ")
			if !isValidCommand(strings.Fields(line)) {
				continue
			}
			run(shared, line)
			if run(unshared, line); strings.HasPrefix(line, "copy") {
				restore(t, unshared, unshared)
			}
		}
	}
	if !bytes.Equal(snapshot(t, shared), snapshot(t, unshared)) {
		t.Error("snapshots of the stores with shared and unshared streams differ")
	}
	complete := snapshot(t, shared)
	for n := len(complete) - 1; n > 0; n -= len(complete) / 50 {
		if err := newFixedClockStore().Restore(io.LimitReader(bytes.NewReader(complete), int64(n))); err == nil {
			t.Errorf("Restore accepted a snapshot truncated to %d of %d bytes", n, len(complete))
		}
	}
}
