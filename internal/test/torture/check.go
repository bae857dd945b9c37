package torture

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/anishathalye/porcupine"
)

const (
	checkKeyTime = 15 * time.Second // for one key
	checkAllTime = 2 * time.Minute
)

// checkHistories checks that the history of each key is linearizable, and writes a page that visualizes
// each one that is not. ended says that the histories end with reads from the idle nodes, which the
// counters are checked against.
func checkHistories(keys []*key, ended bool, dir string, f *findings) {
	deadline := time.Now().Add(checkAllTime)
	for _, k := range keys {
		if k.exact || k.beacon { // checkLevels judges it
			checkCounter(k, ended, f)
			continue
		}
		model := registerModel()
		if k.counter {
			model = counterModel()
			checkCounter(k, ended, f)
		}
		if k.structure != nil {
			model = k.structure.model()
		}
		limit := min(checkKeyTime, time.Until(deadline))
		if limit <= 0 {
			f.inconclusive("the histories are too long to be checked in %v", checkAllTime)
			return
		}
		result, info := porcupine.CheckOperationsVerbose(model, checkable(mergeUnobservedJobs(k.history)), limit)
		switch result {
		case porcupine.Unknown:
			f.inconclusive("key %s: %d operations could not be checked in %v", k.name, len(k.history), limit)
		case porcupine.Illegal:
			page := filepath.Join(dir, k.name+".html")
			if err := porcupine.VisualizePath(model, info, page); err != nil {
				page = err.Error()
			}
			f.violation("key %s: the history is not linearizable: %s", k.name, page)
		}
	}
}

// checkable leaves out the operations that prove nothing: unanswered reads, reads that may be stale, and
// writes that were reported as not applied. If such a write was applied after all, a read returns a
// value that no write in the history explains.
func checkable(history []operation) (operations []porcupine.Operation) {
	for _, o := range history {
		if o.Outcome == applied && !o.Level.weak() || o.Outcome == unknown && o.write() {
			operations = append(operations, porcupine.Operation{ClientId: o.Client, Input: o,
				Call: o.Call, Return: o.Return})
		}
	}
	return operations
}

// checkCounter checks the final value against the increments: each acknowledged increment counts once
// and has a unique answer, and each unknown one counts at most once.
func checkCounter(k *key, ended bool, f *findings) {
	acknowledged, open, last := 0, 0, ""
	answers := map[string]bool{}
	for _, o := range k.history {
		switch {
		case o.Kind == incr && o.Outcome == applied:
			acknowledged++
			if answers[o.Value] {
				f.violation("counter %s: two increments were answered with %s", k.name, o.Value)
			}
			answers[o.Value] = true
		case o.Kind == incr && o.Outcome == unknown:
			open++
		case o.Kind == get && o.Outcome == applied && !o.Level.weak():
			last = o.Value // the final reads come last
		}
	}
	if !ended {
		return
	}
	value := 0
	if last != "" {
		if _, err := fmt.Sscan(last, &value); err != nil {
			f.violation("counter %s: its value is %q", k.name, last)
		}
	}
	if value < acknowledged || value > acknowledged+open {
		f.violation("counter %s is at %d after %d acknowledged increments and %d unknown ones", k.name,
			value, acknowledged, open)
	}
}
