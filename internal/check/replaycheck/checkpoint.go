package replaycheck

import (
	"encoding/json"
	"fmt"
	"reflect"
	"time"

	"github.com/connectraft/connect/internal/state/value"
)

const (
	// periodicBudget is the number of values that a periodic checkpoint reads of each field. It covers a Map of 2,048 small rows.
	periodicBudget = 1 << 15
	// finalBudget is the additional number for the checkpoints at shutdown, which delay no command. All groups share it.
	finalBudget = 1 << 22
	// pauseFactor multiplies the cost of a checkpoint to give the pause after it, so that checkpoints use 0.5 % of one CPU.
	pauseFactor = 200
	// costStep is the highest cost that is assumed for a group's first checkpoint; see appendCheckpoint.
	costStep = 100 * time.Microsecond

	// results stands for the results of writes in checkpoint.Unstable. No field has this name.
	results = ",results"
)

// checkpoint describes what the next binary's replay must reproduce. The file stores it as JSON.
type checkpoint struct {
	// Binary wrote the checkpoint after it had completed its replay, with ZoneData. Release 0.14 omits the latter.
	Binary   uint64 `json:"binary"`
	ZoneData string `json:"zone_data,omitempty"`
	standing
	// Index is the last applied entry, and Clock its replicated time, which identifies the history.
	Index uint64 `json:"index"`
	Clock int64  `json:"clock"`
	// Fields holds the checksums of the state, for Budget. It is empty if the state has none.
	Fields []value.FieldSum `json:"fields,omitempty"`
	Budget int              `json:"budget"`

	// HasCrashed is set if a later command has stopped the group. Binary can then neither serve nor take a snapshot, so its fix may
	// change the state, for example by initializing a field, as long as the results stay the same.
	HasCrashed bool `json:"crashed,omitempty"`
	// Rejected is the last binary that the check has stopped in this group, unless it has passed since.
	Rejected uint64 `json:"rejected,omitempty"`
	// ResultsAfter is the index up to which the recorded results are obsolete, because an accepted binary has changed them.
	ResultsAfter uint64 `json:"results_after,omitempty"`
	// Unstable holds the fields that have differed although the binary was the same. No binary can be expected to reproduce them, so
	// they are omitted until a replay does.
	Unstable map[string]bool `json:"unstable,omitempty"`
}

// standing shows whether clients depend on what a binary has recorded. A rollback needs no check if they do not.
type standing struct {
	// IsUnused is set until the binary applies a command after its first replay.
	IsUnused bool `json:"unused,omitempty"`
	// HadQuorum is set once a quorum has run the binary.
	HadQuorum bool `json:"had_quorum,omitempty"`
	// IsOverruled is set while the replica is outvoted, or its peers show that the binary has had no quorum yet.
	IsOverruled bool `json:"overruled,omitempty"`
}

// baseline returns the checkpoint for the next replay of a log. Only the previous binary is a valid reference, so if that has written
// none, as in data from before release 0.14, the result has no checksums and excludes the results of earlier binaries.
func (r *record) baseline(log Range) checkpoint {
	c := checkpoint{Unstable: map[string]bool{}}
	err := json.Unmarshal([]byte(r.checkpoint), &c)
	if err != nil || c.Binary != r.previousBinary() || c.Index > log.Last {
		return checkpoint{ResultsAfter: r.inherited, Unstable: c.Unstable, HasCrashed: c.HasCrashed, Rejected: c.Rejected}
	}
	c.IsUnused = c.IsUnused && r.lastIndex() <= c.Index
	return c
}

// checkReplay runs after each entry of the replay. A changed result is harmless if the state is still the same, so the decision waits
// for the checkpoint.
func (h *Hook) checkReplay() error {
	c, isStateIntact := &h.checkpoint, false
	if h.index < c.Index {
		return nil
	}

	if h.index == c.Index && h.clock == c.Clock {
		var changed []string
		changed, isStateIntact = h.compareState()
		h.mayStoreWording = h.mayStoreWording && !isStateIntact

		// A fix in the constructor also changes the other groups, unless they start from a snapshot.
		mayFixCrash := c.HasCrashed || h.recorder.hasCrashed && h.isWholeLog
		if len(changed) > 0 && h.enforces && !mayFixCrash {
			return h.rejectState(changed)
		}
		if err := h.checkAddedFields(); err != nil {
			return err
		}
		if h.changed.index == 0 && !h.isReworded {
			delete(c.Unstable, results)
		}
	}
	return h.judgeResults(isStateIntact)
}

// compareState returns the stable fields that differ from the checkpoint. isIntact is set if all fields are known to be equal.
func (h *Hook) compareState() (changed []string, isIntact bool) {
	c, reproduced := &h.checkpoint, 0
	h.readState(func(t *value.Type, state reflect.Value) {
		for i, f := range c.Fields {
			switch isEqual, isComparable := t.CompareField(state, c.Budget, i, f); {
			case isEqual && !f.Partial:
				delete(c.Unstable, f.Name)
				reproduced++
			case isEqual: // the sample may have skipped a change
			case h.isRestart:
				c.Unstable[f.Name] = true
			case isComparable && !c.Unstable[f.Name]:
				changed = append(changed, f.Name)
			}
		}
	})
	return changed, reproduced > 0 && reproduced == len(c.Fields)
}

// rejectState returns the error for fields that differ from the checkpoint.
func (h *Hook) rejectState(fields []string) error {
	exception := "if only a stored time.Now or random value differs, undo the deployment and repeat it"
	if h.isWholeLog && !h.recorder.hasSameBinary(&h.previous) {
		exception += "; if the constructor has changed to fix a crash of other members, accept the change " +
			"as below; for another change of only the constructor, take two snapshots in between"
	}
	return h.reject("", h.index, fmt.Sprintf("the replay of acknowledged writes gives another state, in %q (%s)", fields, exception))
}

// checkAddedFields rejects a replay that has changed a field which the previous binary lacked. Each
// member starts from its own snapshot, so they would differ. The whole log gives the same value everywhere.
func (h *Hook) checkAddedFields() error {
	if !h.hasAdded || h.added == nil || h.isWholeLog {
		return nil
	}
	if changed := h.addedFields().ChangedSince(h.added); len(changed) > 0 {
		return h.reject("", h.index, fmt.Sprintf("the replay of acknowledged writes fills the new fields %q, "+
			"whose values would depend on the snapshot from which each member starts", changed))
	}
	return nil
}

// addedFields returns the checksums of the fields that the previous binary lacked.
func (h *Hook) addedFields() (added value.AddedFields) {
	if c := &h.previous; len(c.Fields) > 0 {
		h.readState(func(t *value.Type, state reflect.Value) {
			added = t.AddedFields(state, c.Budget, value.StructureOf(c.Fields))
		})
	}
	return added
}

// judgeResults rejects or accepts the results that the replay has changed so far.
func (h *Hook) judgeResults(isStateIntact bool) error {
	c, changed := &h.checkpoint, h.changed
	if changed.index == 0 {
		return nil
	}

	h.changed = entry{}
	switch {
	case h.isRestart || c.Unstable[results]:
		c.Unstable[results] = true
	case h.enforces && !isStateIntact:
		change := "an acknowledged write has another result, and the state may differ too"
		if changed.withoutWording == 0 {
			change += " (if only its wording differs, first deploy the previous source with this release of Connect)"
		}
		return h.reject("", changed.index, change)
	default:
		c.ResultsAfter = h.index
	}
	if !isStateIntact || h.isRestart { // with one binary, even a harmless change shows nondeterminism
		h.recorder.Warnings.Add(changedResult, "group", h.group, "index", changed.index)
	}
	return nil
}

// readState calls read, unless the state has no checksums.
func (h *Hook) readState(read func(*value.Type, reflect.Value)) {
	if h.State != nil && h.isUsed {
		h.State.Sample(func(t *value.Type, state reflect.Value) value.Digest {
			read(t, state)
			return value.Digest{}
		})
	}
}

// MarkUnstable implements contract.ReplayChecker.
func (h *Hook) MarkUnstable(fields []string, hasResults bool) {
	unstable, known := h.checkpoint.Unstable, len(h.checkpoint.Unstable)
	for _, name := range fields {
		unstable[name] = true
	}
	if hasResults {
		unstable[results] = true
	}
	if len(unstable) > known {
		h.saveCheckpoint(periodicBudget)
	}
}

// SetStanding implements contract.ReplayChecker.
func (h *Hook) SetStanding(hasQuorum, isOutvoted bool) {
	h.standing.HadQuorum = h.standing.HadQuorum || hasQuorum
	h.standing.IsOverruled = isOutvoted || !h.standing.HadQuorum
	if h.standing != h.checkpoint.standing {
		h.saveCheckpoint(periodicBudget)
	}
}

// ZoneData implements contract.ReplayChecker.
func (h *Hook) ZoneData() string { return h.recorder.zoneData }

// saveCheckpoint adds a checkpoint of the current state to pending. Until the replay has passed, the file keeps the previous one.
func (h *Hook) saveCheckpoint(budget int) {
	if h.index == 0 || !h.hasPassed {
		return
	}

	c, start := &h.checkpoint, time.Now()
	c.Binary, c.ZoneData, c.standing = h.recorder.program, h.recorder.zoneData, h.standing
	c.Index, c.Clock = h.index, h.clock
	c.Fields, c.Budget, c.HasCrashed = nil, budget, false
	h.readState(func(t *value.Type, state reflect.Value) { c.Fields = t.FieldSums(state, budget) })
	h.appendCheckpoint(start)
}

// RecordCrash must be deferred before each command. It does nothing if AfterApply was called.
func (h *Hook) RecordCrash() {
	if h.isApplying && h.hasPassed {
		h.checkpoint.HasCrashed = true
		h.appendCheckpoint(time.Now())
	}
}

// appendCheckpoint adds the checkpoint, whose computation began at start, to pending.
func (h *Hook) appendCheckpoint(start time.Time) {
	encoded, _ := json.Marshal(&h.checkpoint) // its types cannot fail

	h.mu.Lock()
	defer h.mu.Unlock()
	h.pending = appendEntry(h.pending, entry{index: checkpointIndex, failed: string(encoded)})
	h.covered, h.savedAt = len(h.pending), start

	// On a busy machine, the duration may be mostly a wait for the CPU. So the cost only about doubles each time.
	h.saveCost = min(time.Since(start), 2*h.saveCost+costStep)
}

// requestCheckpoints queues the checkpoints that are due, and reports whether there may be any. Idle groups need none.
func (r *Recorder) requestCheckpoints() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	active := map[*Hook]uint64{}
	for group, h := range r.hooks {
		if applied, _ := r.node.Applied(group); applied != h.requestedAt {
			active[h] = applied
		}
	}

	for h, applied := range active {
		h.mu.Lock()
		pause := h.saveCost * time.Duration(pauseFactor*len(active))
		isDue := time.Since(h.savedAt) >= pause
		h.mu.Unlock()

		h.awaitsCheckpoint = pause <= flushInterval
		if isDue {
			h.requestedAt = applied
			r.node.Inspect(h.group, func() { h.saveCheckpoint(periodicBudget) })
		}
	}
	return len(active) > 0
}
