package everything

import (
	"encoding/json"
	"slices"
	"strings"
)

// listings holds what the inspection commands have printed for all shards.
type listings struct {
	effects        []listedEffect
	pending        []*write // writes whose ordered effects must be listed; the listing may also contain others
	timers, events []string // IDs
}

type listedEffect struct {
	Key, Tenant string
	OrderKey    string `json:"order_key"`
}

// list runs an inspection command, and returns its rows.
func list[Row any](r *run, command string) (rows []Row) {
	for line := range strings.Lines(r.connect(command + " --json")) {
		var row Row
		if err := json.Unmarshal([]byte(line), &row); err != nil {
			r.t.Fatalf("connect %s printed %q: %v", command, line, err)
		}
		rows = append(rows, row)
	}
	return rows
}

// listEffects records the output of connect effects list. It must run during the outage, after the writers have stopped.
func (r *run) listEffects() {
	r.history.listed.pending = r.undelivered()
	r.history.listed.effects = list[listedEffect](r, "effects list")
}

// listTimersAndFeed records the timers and feed events that the CLI lists. It must run when the state no longer changes.
func (r *run) listTimersAndFeed() {
	listed := &r.history.listed
	for _, timer := range list[struct{ Key string }](r, "timers list") {
		listed.timers = append(listed.timers, timer.Key)
	}
	for _, row := range list[struct{ Value struct{ Data string } }](r, "state feed") {
		listed.events = append(listed.events, row.Value.Data)
	}
}

func checkInspection(h *history) (v violations) {
	counts := map[listedEffect]int{}
	for _, e := range h.listed.effects {
		counts[e]++
	}
	for _, w := range h.listed.pending {
		want := listedEffect{Key: h.final.dispatches[w.args.ID].Key, Tenant: w.args.User, OrderKey: w.args.Account}
		if counts[want] != 1 {
			v.add("the effect %+v was listed %d times", want, counts[want])
		}
	}

	var timers, events []string
	for _, w := range h.writes {
		if w.args.Delay == distant {
			timers = append(timers, w.args.ID)
		}
		if w.isPublished {
			events = append(events, w.args.ID)
		}
	}
	sorted := func(ids []string) []string { return slices.Sorted(slices.Values(ids)) }
	compare(&v, "listed timers", sorted(h.listed.timers), sorted(timers))
	compare(&v, "listed events", sorted(h.listed.events), sorted(events))
	return v
}
