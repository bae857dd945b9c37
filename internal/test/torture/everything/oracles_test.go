package everything

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/torture/everything/testdata/ledger"
)

// history is everything that a run has observed.
type history struct {
	writes          []*write              // all are acknowledged
	deliveries      map[string][]delivery // by the ID of the entry
	attempts        []attempt             // delivery attempts of ordered effects, in the order of their arrival
	visits          []visit               // indexed by visitor number
	consumed        topics
	listed          listings
	watches         []*watch
	ballast         []int // for each time that the memory was filled, the bytes accepted before the first rejection
	peaks           []peak
	final, restored state
}

type write struct {
	args                   ledger.AppendArgs
	key                    string // the idempotency key, or "" for a write in a session
	isPublished            bool   // it uses ledger.Publish instead of ledger.Append
	minVersion, maxVersion int    // the service versions that may have applied it
	responses              []int  // the positions returned for the write and for its retries
}

// delivery is an attempt of an effect, as the receiver saw it. The receipt of a failed attempt is empty.
type delivery struct{ key, receipt string }

// watch has the counts that a watcher of an account has received, in order.
type watch struct {
	account string
	counts  []int
}

// last returns the latest count, or -1 if there is none.
func (w *watch) last() int {
	if len(w.counts) == 0 {
		return -1
	}
	return w.counts[len(w.counts)-1]
}

// peak is the largest resident set that the process of a node has had up to a time.
type peak struct {
	node  uint64
	bytes int
	at    time.Time
}

// state is the content of all shards.
type state struct {
	entries    map[string]ledger.Entry
	counts     map[string]int
	sizes      ledger.Sizes
	dispatches map[string]ledger.Dispatch
	feed       topics
}

// published returns the IDs of an account's published writes, ordered by the positions in their responses.
func (h *history) published(account string) (ids []string) {
	writes := slices.DeleteFunc(slices.Clone(h.writes), func(w *write) bool { return !w.isPublished || w.args.Account != account })
	slices.SortFunc(writes, func(a, b *write) int { return a.responses[0] - b.responses[0] })
	for _, w := range writes {
		ids = append(ids, w.args.ID)
	}
	return ids
}

func (h *history) writesByAccount() map[string]int {
	counts := map[string]int{}
	for _, w := range h.writes {
		counts[w.args.Account]++
	}
	return counts
}

func (h *history) distantTimers() (count int) {
	for _, w := range h.writes {
		if w.args.Delay == distant {
			count++
		}
	}
	return count
}

func (h *history) summary() string {
	var responses, attempts, updates, ballast, resident int
	for _, w := range h.writes {
		responses += len(w.responses)
	}
	for _, d := range h.deliveries {
		attempts += len(d)
	}
	for _, w := range h.watches {
		updates += len(w.counts)
	}
	for _, bytes := range h.ballast { // it is empty without rounds of faults
		ballast = max(ballast, bytes)
	}
	for _, p := range h.peaks {
		resident = max(resident, p.bytes)
	}
	return fmt.Sprintf("%d writes, %d repeated; %d effects in %d attempts; %d events and ordered effects in %d attempts; "+
		"%d updates of watches; up to %d MiB of ballast, %d of %d MiB resident",
		len(h.writes), responses-len(h.writes), len(h.deliveries), attempts, len(h.final.dispatches), len(h.attempts),
		updates, ballast>>20, resident>>20, memoryLimit>>20)
}

// violations describe how a history breaks a guarantee.
type violations []string

func (v *violations) add(format string, args ...any) { *v = append(*v, fmt.Sprintf(format, args...)) }

// compare adds a violation for the first difference between two lists.
func compare[E comparable](v *violations, what string, got, want []E) {
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			v.add("%s: element %d is %+v, want %+v", what, i, got[i], want[i])
			return
		}
	}
	if len(got) != len(want) {
		v.add("%s: %d elements, want %d", what, len(got), len(want))
	}
}

// oracles check the guarantees of one feature each. The service deduplicates nothing, so any duplicate execution is visible.
//
//   - writes: Each was applied once, as its user. Its response matches the state, also when its key is resent after the restore.
//   - visitors: Each short-lived user's write was applied once. Returning users get the same response, even after the restore.
//   - versions: Version 2 applies no write before finalize starts, and every write after it returns.
//   - timers: Each due timer fired once, and none early by replicated time. Distant timers are still pending.
//   - effects: All attempts of an item share a unique key. The item has one result, from one of those attempts.
//   - order: An ordered item first arrives after the attempt that completed the previous item with its tenant and order key.
//     Late duplicates are allowed.
//   - feeds: Consumers get each event once, in write order. The restored feed has the same events and cursors.
//   - inspection: The commands print each undelivered item, pending timer and event once.
//   - watches: Go watches and long polls never regress, and reach the final value.
//   - memory: Growth is rejected between a quarter of the limit and the limit. On Linux, neither a memory node's peak resident
//     set nor a disk node's sampled anonymous memory exceeds the limit.
//   - backup: The restored state equals the final one.
var oracles = map[string]func(*history) violations{
	"writes":     checkWrites,
	"visitors":   checkVisitors,
	"versions":   checkVersions,
	"timers":     checkTimers,
	"effects":    checkEffects,
	"order":      checkOrderedEffects,
	"feeds":      checkFeeds,
	"inspection": checkInspection,
	"watches":    checkWatches,
	"memory":     checkMemory,
	"backup":     checkBackup,
}

func checkWrites(h *history) (v violations) {
	for _, w := range h.writes {
		e := h.final.entries[w.args.ID]
		switch {
		case e.Applied != 1:
			v.add("%s was applied %d times", w.args.ID, e.Applied)
		case e.Args != w.args:
			v.add("%+v was stored as %+v", w.args, e.Args)
		case slices.ContainsFunc(w.responses, func(position int) bool { return position != e.Position }):
			v.add("%s has position %d, but got the responses %v", w.args.ID, e.Position, w.responses)
		}
	}
	if len(h.final.entries) != len(h.writes) {
		v.add("there are %d entries after %d writes", len(h.final.entries), len(h.writes))
	}
	for account, want := range h.writesByAccount() {
		if got := h.final.counts[account]; got != want {
			v.add("account %s counts %d of %d writes", account, got, want)
		}
	}
	return v
}

func checkVersions(h *history) (v violations) {
	for _, w := range h.writes {
		if got := h.final.entries[w.args.ID].Version; got < w.minVersion || got > w.maxVersion {
			v.add("%s was applied by version %d, want %d to %d", w.args.ID, got, w.minVersion, w.maxVersion)
		}
	}
	return v
}

func checkTimers(h *history) (v violations) {
	for id, e := range h.final.entries {
		switch {
		case e.Fired > 0 && e.FiredAt < e.Due:
			v.add("%s fired %d ns early", id, e.Due-e.FiredAt)
		case e.Args.Delay == distant && e.Fired > 0:
			v.add("%s fired within the test, but its delay is %v", id, distant)
		case e.Args.Delay != distant && e.Fired != 1:
			v.add("%s fired %d times", id, e.Fired)
		}
	}
	if got, want := h.final.sizes.Deadlines, h.distantTimers(); got != want {
		v.add("%d timers are pending, want %d", got, want)
	}
	return v
}

func checkEffects(h *history) (v violations) {
	owners := map[string]string{} // by key
	for id, attempts := range h.deliveries {
		for _, d := range attempts {
			if want := h.final.entries[id].EffectKey; d.key != want {
				v.add("%s was delivered with the key %q, want %q", id, d.key, want)
			}
			if owner, exists := owners[d.key]; exists && owner != id {
				v.add("%s and %s share the key %q", id, owner, d.key)
			}
			owners[d.key] = id
		}
	}
	for id, e := range h.final.entries {
		isIssued := e.Receipt != "" && slices.Contains(h.deliveries[id], delivery{e.EffectKey, e.Receipt})
		switch {
		case e.Results != e.Fired:
			v.add("%s has %d results for %d items", id, e.Results, e.Fired)
		case e.Results > 0 && !isIssued:
			v.add("%s has the receipt %q, which is from none of its attempts %v", id, e.Receipt, h.deliveries[id])
		}
	}
	return v
}

func checkWatches(h *history) (v violations) {
	for _, w := range h.watches {
		for i := 1; i < len(w.counts); i++ {
			if w.counts[i] < w.counts[i-1] {
				v.add("account %s went back from %d to %d", w.account, w.counts[i-1], w.counts[i])
			}
		}
		if want := h.final.counts[w.account]; w.last() != want {
			v.add("account %s ended at %d, want %d", w.account, w.last(), want)
		}
	}
	return v
}

func checkMemory(h *history) (v violations) {
	for _, bytes := range h.ballast {
		if bytes > memoryLimit {
			v.add("growth was not rejected: %d MiB were accepted", bytes>>20)
		}
		if bytes < memoryLimit/4 {
			v.add("growth was rejected after only %d MiB", bytes>>20)
		}
	}
	for _, p := range h.peaks {
		if p.bytes > memoryLimit {
			v.add("node %d had %d MiB resident before %s, with a limit of %d MiB",
				p.node, p.bytes>>20, p.at.Format(time.TimeOnly), memoryLimit>>20)
		}
	}
	return v
}

func checkBackup(h *history) (v violations) {
	for id, want := range h.final.entries {
		if got := h.restored.entries[id]; got != want {
			v.add("%+v was restored as %+v", want, got)
		}
	}
	if got, want := len(h.restored.entries), len(h.final.entries); got != want {
		v.add("%d entries were restored, want %d", got, want)
	}
	if !maps.Equal(h.restored.counts, h.final.counts) {
		v.add("the counts %v were restored as %v", h.final.counts, h.restored.counts)
	}
	if !maps.Equal(h.restored.dispatches, h.final.dispatches) {
		v.add("the restored results of ordered effects differ")
	}
	if h.restored.sizes != h.final.sizes {
		v.add("the sizes %+v were restored as %+v", h.final.sizes, h.restored.sizes)
	}
	return v
}

// validHistory has two writes: x has completed all steps, and y has a distant timer. Both are published, and a duplicate of
// the ordered effect of x arrives late.
func validHistory() *history {
	x, y := ledger.AppendArgs{Account: "a", ID: "x", User: "ann"}, ledger.AppendArgs{Account: "a", ID: "y", Delay: distant, User: "ann"}
	newTopics := func() topics { return topics{"a": {{"x", 1, "1-5"}, {"y", 2, "2-6"}}} }
	newState := func() state {
		s := state{counts: map[string]int{"a": 2}, sizes: ledger.Sizes{Deadlines: 1}, entries: map[string]ledger.Entry{
			"x": {Args: x, Position: 1, Version: 1, Applied: 1, Fired: 1, Results: 1, Due: 5, FiredAt: 5, EffectKey: "k", Receipt: "r"},
			"y": {Args: y, Position: 2, Version: 2, Applied: 1, Due: 9},
		}}
		s.dispatches = map[string]ledger.Dispatch{"x": {Key: "kx", Receipt: "r1", Results: 1}, "y": {Key: "ky", Receipt: "r2", Results: 1}}
		s.feed = newTopics()
		return s
	}
	return &history{
		visits: []visit{{"v", []int{2}}, {"v", []int{1, 1}}},
		writes: []*write{
			{args: x, isPublished: true, minVersion: 1, maxVersion: 1, responses: []int{1, 1}},
			{args: y, isPublished: true, minVersion: 2, maxVersion: 2, responses: []int{2}},
		},
		deliveries: map[string][]delivery{"x": {{"k", ""}, {"k", "r"}}},
		watches:    []*watch{{"a", []int{0, 2, 2}}},
		ballast:    []int{memoryLimit / 2},
		peaks:      []peak{{node: 1, bytes: memoryLimit}},
		final:      newState(),
		restored:   newState(),
		attempts:   []attempt{{"x", "kx", ""}, {"x", "kx", "r1"}, {"y", "ky", "r2"}, {"x", "kx", "r3"}},
		consumed:   newTopics(),
		listed: listings{
			effects: []listedEffect{{"ky", "ann", "a"}},
			pending: []*write{{args: y}},
			timers:  []string{"y"},
			events:  []string{"y", "x"},
		},
	}
}

func TestOraclesDetectViolations(t *testing.T) {
	entry := func(id string, change func(*ledger.Entry)) func(*history) {
		return func(h *history) {
			e := h.final.entries[id]
			change(&e)
			h.final.entries[id] = e
		}
	}
	resultOfX := func(receipt string, results int) func(*history) {
		return func(h *history) {
			h.final.dispatches["x"] = ledger.Dispatch{Key: "kx", Receipt: receipt, Results: results}
		}
	}
	tests := []struct {
		oracle, want string
		change       func(*history)
	}{
		{"writes", "applied 0 times", func(h *history) { delete(h.final.entries, "x") }},
		{"writes", "applied 2 times", entry("x", func(e *ledger.Entry) { e.Applied++ })},
		{"writes", "was stored as", entry("x", func(e *ledger.Entry) { e.Args.User = "bob" })},
		{"writes", "got the responses", func(h *history) { h.writes[0].responses[1] = 3 }},
		{"writes", "3 entries", func(h *history) { h.final.entries["z"] = ledger.Entry{} }},
		{"writes", "counts 3 of 2", func(h *history) { h.final.counts["a"]++ }},
		{"visitors", "got the responses", func(h *history) { h.visits[1].responses[1] = 3 }},
		{"visitors", "element 1 is 3", func(h *history) { h.visits[0].responses[0] = 3 }},
		{"versions", "by version 2", entry("x", func(e *ledger.Entry) { e.Version = 2 })},
		{"versions", "by version 1", entry("y", func(e *ledger.Entry) { e.Version = 1 })},
		{"timers", "early", entry("x", func(e *ledger.Entry) { e.FiredAt-- })},
		{"timers", "within the test", entry("y", func(e *ledger.Entry) { e.Fired, e.FiredAt = 1, e.Due })},
		{"timers", "fired 0 times", entry("x", func(e *ledger.Entry) { e.Fired-- })},
		{"timers", "fired 2 times", entry("x", func(e *ledger.Entry) { e.Fired++ })},
		{"timers", "0 timers are pending", func(h *history) { h.final.sizes.Deadlines-- }},
		{"effects", "delivered with the key", func(h *history) { h.deliveries["x"][0].key = "other" }},
		{"effects", "share the key", func(h *history) { h.deliveries["y"] = h.deliveries["x"] }},
		{"effects", "0 results", entry("x", func(e *ledger.Entry) { e.Results-- })},
		{"effects", "2 results", entry("x", func(e *ledger.Entry) { e.Results++ })},
		{"effects", "none of its attempts", func(h *history) { delete(h.deliveries, "x") }},
		{"effects", "none of its attempts", entry("x", func(e *ledger.Entry) { e.Receipt = "" })},
		{"order", "delivered with the key", func(h *history) { h.attempts[0].key = "other" }},
		{"order", "0 results", resultOfX("", 0)},
		{"order", "2 results", resultOfX("r1", 2)},
		{"order", "none of its attempts", resultOfX("", 1)},
		{"order", "none of its attempts", resultOfX("r2", 1)},
		{"order", "before the result of x", resultOfX("r3", 1)},
		{"order", "before the result of x", func(h *history) { slices.Reverse(h.attempts[1:3]) }},
		{"order", "before the result of x", func(h *history) { h.attempts[0] = attempt{"y", "ky", ""} }},
		{"feeds", "has offset 3", func(h *history) { h.final.feed["a"][1].offset++ }},
		{"feeds", "stored topic a: 0 elements", func(h *history) { clear(h.final.feed) }},
		{"feeds", "stored topic a: element 0", func(h *history) { h.writes[0].responses[0] = 3 }},
		{"feeds", "consumed topic a: element 0", func(h *history) { slices.Reverse(h.consumed["a"]) }},
		{"feeds", "consumed topic a: 1 elements", func(h *history) { h.consumed["a"] = h.consumed["a"][:1] }},
		{"feeds", "consumed topic a: 4 elements", func(h *history) { h.consumed["a"] = slices.Repeat(h.consumed["a"], 2) }},
		{"feeds", "restored topic a: 0 elements", func(h *history) { clear(h.restored.feed) }},
		{"feeds", "restored topic a: element 1", func(h *history) { h.restored.feed["a"][1].cursor = "2-7" }},
		{"inspection", "listed 0 times", func(h *history) { h.listed.effects[0].Tenant = "bob" }},
		{"inspection", "listed 2 times", func(h *history) { h.listed.effects = slices.Repeat(h.listed.effects, 2) }},
		{"inspection", "listed timers", func(h *history) { h.listed.timers = nil }},
		{"inspection", "listed events", func(h *history) { h.listed.events[0] = "x" }},
		{"watches", "went back", func(h *history) { h.watches[0].counts = []int{1, 0, 2} }},
		{"watches", "ended at 1", func(h *history) { h.watches[0].counts = []int{0, 1} }},
		{"memory", "not rejected", func(h *history) { h.ballast[0] = memoryLimit + 1 }},
		{"memory", "after only", func(h *history) { h.ballast[0] = 0 }},
		{"memory", "resident", func(h *history) { h.peaks[0].bytes++ }},
		{"backup", "was restored as", func(h *history) { h.restored.entries["x"] = ledger.Entry{} }},
		{"backup", "3 entries", func(h *history) { h.restored.entries["z"] = ledger.Entry{} }},
		{"backup", "the counts", func(h *history) { h.restored.counts["a"]-- }},
		{"backup", "ordered effects", func(h *history) { clear(h.restored.dispatches) }},
		{"backup", "the sizes", func(h *history) { h.restored.sizes.Deadlines-- }},
	}
	tested := map[string]bool{}
	for _, test := range tests {
		tested[test.oracle] = true
		h := validHistory()
		test.change(h)
		if got := oracles[test.oracle](h); !strings.Contains(strings.Join(got, "\n"), test.want) {
			t.Errorf("oracle %s reports %q, want %q", test.oracle, got, test.want)
		}
	}
	for name, check := range oracles {
		if got := check(validHistory()); len(got) > 0 {
			t.Errorf("oracle %s rejects a valid history: %q", name, got)
		}
		if !tested[name] {
			t.Errorf("oracle %s has no test case", name)
		}
	}
}
