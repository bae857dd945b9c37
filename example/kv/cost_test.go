//go:build linux || darwin

package main

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/servertest"
)

func TestStringValueMatchesByteSliceModel(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 40 {
		want := bytes.Repeat([]byte("abc"), r.IntN(4)*r.IntN(pageBytes))
		value := stringValue{flat: string(want)}
		for range 20 {
			before, wantBefore := value, string(want)
			offset := max(0, r.IntN(len(want)/pageBytes+3)*pageBytes+r.IntN(5)-2)
			part := bytes.Repeat([]byte{byte(r.Uint32())}, r.IntN(4)+r.IntN(3)*(pageBytes-1))
			want = append(want, make([]byte, max(0, offset+len(part)-len(want)))...)
			copy(want[offset:], part)
			value = value.withBytes(offset, part)
			from := r.IntN(len(want) + 1)
			to := from + r.IntN(len(want)-from+1)
			if value.String() != string(want) || value.slice(from, to) != string(want[from:to]) || before.String() != wantBefore {
				t.Fatalf("value mismatch after writing %d bytes at %d of %d", len(part), offset, len(wantBefore))
			}
		}
	}
}

// TestPagedStringsEqualFlatOnes runs each command on paged and flat strings. Restoring a snapshot flattens them.
func TestPagedStringsEqualFlatOnes(t *testing.T) {
	paged, flat, r := newFixedClockStore(), newFixedClockStore(), rand.New(rand.NewPCG(3, 4))
	lines := strings.Split("setbit k BIT 1; setbit k BIT 0; setrange k BYTE abc; append k xyz; bitfield k incrby i37 BIT -99 get u9 BIT; "+
		"getbit k BIT; bitcount k BIT BIT bit; bitcount k; bitpos k 1 BIT BIT bit; bitpos k 0 BYTE; getrange k BYTE BYTE; get k; "+
		"bitop xor c k c; copy k c replace; incr k; incrbyfloat k 1; pfcount k; memory usage k; lcs k none; type k; llen k", "; ")
	for range 500 {
		words := strings.Fields(lines[r.IntN(len(lines))])
		for i, word := range words {
			if unit := map[string]int{"BYTE": 1, "BIT": 8}[word]; unit > 0 {
				words[i] = fmt.Sprint(((1+r.IntN(4))*pageBytes-3)*unit + r.IntN(6*unit))
			}
		}
		restore(t, flat, paged)
		if got, want := perform(t, paged, words...), perform(t, flat, words...); got != want {
			t.Fatalf("%q: got %.80q, want %.80q", words, got, want)
		}
		if !bytes.Equal(snapshot(t, paged), snapshot(t, flat)) || paged.VersionIn(0, "k") != flat.VersionIn(0, "k") {
			t.Fatalf("the states differ after %q", words)
		}
	}
}

func allocatedBy(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestSmallChangesDoNotCopyAString(t *testing.T) {
	s := newStore()
	run(s, "setrange k 8000000 x")
	for _, words := range [][]string{{"setbit", "k", "7", "1"}, {"append", "k", "x"}, {"setrange", "k", "9999", "x"},
		{"bitfield", "k", "set", "u8", "99", "1"}, {"eval", "redis.call('setbit', 'k', 99999, 1) redis.pcall('incr', 'k')", "0"}} {
		s.Freeze()
		if got := allocatedBy(func() { perform(t, s, words...) }); got > 1<<20 {
			t.Errorf("%q allocated %d bytes, want at most 1 MiB", words, got)
		}
	}
}

func TestScriptsAllocateLongStringsOnce(t *testing.T) {
	const size = 8_000_000
	for _, source := range []string{
		"local t, s = {}, ('x'):rep(1e4) for i = 1, 800 do t[i] = s end return #table.concat(t)",
		"return #('x'):rep(800):gsub('x', ('y'):rep(1e4))",
		"return 2 * #('x'):rep(4e6):upper()",
	} {
		var response string
		got := allocatedBy(func() { response = perform(t, newStore(), "eval", source, "0") })
		if response != fmt.Sprint(size) || got > size*5/4 {
			t.Errorf("%s = %s and allocated %d bytes, want 8000000 and at most 10 MB", source, response, got)
		}
	}
}

func TestDifferenceOfSmallerAndLargerSets(t *testing.T) {
	s := newStore()
	for _, line := range []string{"sadd first a b c d", "sadd small b", "zadd large 1 d 1 e 1 f 1 g 1 h"} {
		run(s, line)
	}
	if got := perform(t, s, "zdiff", "4", "first", "small", "none", "large"); got != "[a c]" {
		t.Errorf("ZDIFF = %s, want [a c]", got)
	}
}

func TestTransactionHasOneBudget(t *testing.T) {
	withStreamClients(t, func(_ *servertest.Cluster, start func(int, string) *streamClient) {
		// Each SORT is charged 2,000,000 steps, but runs quickly.
		const fill = `eval "for i = 1, 25000 do redis.call('rpush', 's', i) end" 0; `
		start(1, fill+"ping").expect("$-1 +PONG")
		const sort = "; sort s by nosort limit 0 1 store c"
		for range 2 { // each transaction has its own budget
			c := start(1, "multi"+strings.Repeat(sort, 60)+"; eval return 0; incr n; llen c; exec"+sort)
			c.expect("+OK" + strings.Repeat(" +QUEUED", 63) + " *63" + strings.Repeat(" :1", 50) +
				strings.Repeat(" -ERR "+errTransactionSteps.Error(), 11))
			if got := show(t, c.In, "incr"); !strings.HasPrefix(got, "(integer)") {
				t.Errorf("INCR = %s, want an integer", got)
			}
			c.expect(":1 :1")
		}
		for node := range 3 {
			start(node, "get n").expect("$1 2")
		}
		if got := show(t, start(0, budgetCommand+" begin").In, budgetCommand); !strings.Contains(got, "unknown command") {
			t.Errorf("%s from a client = %s, want an unknown command error", budgetCommand, got)
		}
	})
}

// TestCostlyWritesAreCounted checks that expensive writes are charged steps, and are unlimited when no budget is open, as in the
// logs of earlier releases.
func TestCostlyWritesAreCounted(t *testing.T) {
	base, isCounted := growthStore(t, 20, 2), map[string]bool{}
	base.entry.transaction = transactionBudget{steps: transactionSteps}
	eachGrowthRow(func(_, row string) { timeRow(t, copyOf(base), row, 20, 2) })
	base.entry.transaction = transactionBudget{isOpen: true}
	eachGrowthRow(func(_, row string) {
		s := copyOf(base)
		name, _ := timeRow(t, s, row, 20, 2)
		isCounted[name] = isCounted[name] || s.entry.transaction.steps > 0
	})
	for _, name := range costlyWrites {
		if !isCounted[name] {
			t.Errorf("%s was charged no steps", name)
		}
	}
}
