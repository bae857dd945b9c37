package typecheck

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/connectraft/connect/internal/state/typediff"
	"github.com/connectraft/connect/internal/state/value"
)

// check compares a binary's types with the recorded types, and searches for stored values that the differences affect.
type check struct {
	record  *Record
	binary  *Types
	state   *typediff.Comparison
	writes  map[string]*typediff.Comparison // argument comparisons for the commands common to both
	removed map[string]bool                 // commands that the binary lacks; true if found in a log
	found   map[finding]string              // message for each finding
	order   []finding
	// readErr is the first read error. Corruption is ignored at startup, because the node reports and repairs it when it starts
	// its groups.
	readErr error
	// verifySnapshots makes run read the snapshots even if no difference can affect them.
	verifySnapshots bool
	// isOnDisk is set if the node restarts from an on-disk state instead of a snapshot.
	isOnDisk bool
	// foreignAdvice is set if a finding concerns a type of another module. It ends with a space.
	foreignAdvice string
}

// finding is a difference that affects a stored value.
type finding struct {
	confidence     confidence
	subject, types string
}

type confidence uint8

const (
	certain  confidence = iota // the value was stored with the recorded types
	doubtful                   // the value is older than the record
)

// findingsMax bounds how many findings are reported.
const findingsMax = 8

func newCheck(r *Record, binary *Types) *check {
	c := &check{record: r, binary: binary, state: typediff.CompareStored(r.State, binary.State),
		writes: map[string]*typediff.Comparison{}, removed: map[string]bool{}, found: map[finding]string{}}
	for name, layout := range r.Writes {
		if now := binary.Writes[name]; now != nil {
			c.writes[name] = typediff.CompareStored(layout, now)
		} else {
			c.removed[name] = false
		}
	}
	return c
}

// run scans the data that the differences may affect. Additions and renames require no scan.
func (c *check) run(ctx context.Context, data Data) error {
	c.isOnDisk = c.record.IsOnDisk || data.ReadCommit != nil
	c.checkEffects()
	readsState := len(c.state.Differences) > 0 || len(c.binary.Initial.ChangedSince(c.record.Dropped)) > 0
	readsLog := len(c.removed) > 0
	for _, w := range c.writes {
		readsLog = readsLog || len(w.Differences) > 0
	}
	for _, group := range data.groups() {
		// A node starts from its newest snapshot, or from the previous one if that is corrupted. A missing field or command
		// causes a decoding error, so it is checked only from the newest snapshot on. Other differences could be misread
		// silently.
		snapshots := data.snapshots(group)
		newest, oldest := uint64(0), uint64(0)
		if data.ReadCommit != nil && (readsState || readsLog) {
			newest = c.checkDiskState(ctx, data, group, readsState)
		}
		for i, index := range snapshots {
			isLoaded := index > newest
			newest = max(newest, index)
			if i > 0 {
				oldest = index
			}
			if readsState {
				c.readErr = cmp.Or(c.readErr, data.readState(ctx, group, index, func(r io.Reader) {
					c.checkState(r, "snapshot", group, index, isLoaded)
				}))
			} else if c.verifySnapshots {
				c.readErr = cmp.Or(c.readErr, data.readState(ctx, group, index, func(io.Reader) {}))
			}
		}
		// The store omits snapshots found to be corrupted. The log of a new group starts after index 1.
		if start := data.Log.Group(group).Mark().Index; c.verifySnapshots && len(snapshots) == 0 && start > 1 {
			c.readErr = cmp.Or(c.readErr, fmt.Errorf("the log of group %d starts after index %d, and no snapshot covers that index", group, start))
		}
		if readsLog {
			c.readErr = cmp.Or(c.readErr, data.readCommands(ctx, group, oldest, func(index uint64, name, args []byte) {
				// An on-disk state may have applied any part of its log.
				c.checkCommand(name, args, group, index, index > newest && !c.binary.IsOnDisk)
			}))
		}
	}
	return ctx.Err()
}

// checkEffects rejects a binary that renames the effect of an existing outbox. Items get their keys from that name, also when
// the log is replayed, so a receiver would see one item under two keys. The data does not matter: during a rolling upgrade, old and
// new members would give different keys to any new item.
func (c *check) checkEffects() {
	for _, position := range slices.Sorted(maps.Keys(c.binary.Effects)) {
		name, before := c.binary.Effects[position], c.record.Effects[position]
		problem := fmt.Sprintf("the effect %q was renamed to %q", before, name)
		isRenamed := before != "" && before != name
		if c.record.Effects == nil { // release 0.4 records only which fields and which names exist
			problem = fmt.Sprintf("the effect %q had another name", name)
			isRenamed = c.record.Initial[position] != "" && c.record.Writes[name] == nil && len(c.removed) > 0
		}
		if isRenamed {
			f := finding{confidence: certain, subject: problem}
			c.found[f] = problem + ", which would change the keys of its pending items (restore the name)"
			c.order = append(c.order, f)
		}
	}
}

func (c *check) checkState(r io.Reader, in string, group, index uint64, isLoaded bool) {
	for _, d := range c.state.FindInState(r, c.record.DroppedBy(c.binary), c.binary.Initial) {
		if d.Kind != typediff.Missing || isLoaded {
			c.addDifference(stateSubject, d, in, group, index)
		}
	}
}

func (c *check) checkCommand(name, args []byte, group, index uint64, isReplayed bool) {
	if _, isRemoved := c.removed[string(name)]; isRemoved {
		if c.removed[string(name)] = true; isReplayed {
			c.addFinding(string(name), fmt.Sprintf("the command %q is missing", name), "stored with "+c.record.Writes[string(name)].String(),
				"log entry", group, index)
		}
	}
	w := c.writes[string(name)]
	if w == nil || len(w.Differences) == 0 {
		return
	}
	for _, d := range w.Find(args) {
		if d.Kind != typediff.Missing || isReplayed {
			c.addDifference(argumentsSubject(string(name)), d, "log entry", group, index)
		}
	}
}

// addFinding records an affected value in a snapshot or log entry. Only the first finding for the same types is kept.
func (c *check) addFinding(subject, problem, types, in string, group, index uint64) {
	f := finding{certain, subject, types}
	if index <= c.record.Since[group] {
		f.confidence = doubtful
	}
	if c.found[f] == "" {
		c.found[f] = fmt.Sprintf("%s (%s), found in %s %d of group %d", problem, types, in, index, group)
		c.order = append(c.order, f)
	}
}

func (c *check) addDifference(subject string, d *typediff.Difference, in string, group, index uint64) {
	c.addFinding(subject, "in "+subject+", "+d.What, "stored: "+d.Stored+", this program: "+d.Now, in, group, index)
	if slices.Contains(c.binary.Foreign, d.Owner) {
		c.foreignAdvice = value.ForeignAdvice(d.Owner) + ". "
	}
}

func (c *check) findings(w confidence) (texts []string) {
	for _, f := range c.order {
		if f.confidence == w {
			texts = append(texts, c.found[f])
		}
	}
	if more := len(texts) - findingsMax; more > 0 {
		texts = append(texts[:findingsMax], fmt.Sprintf("and %d more", more))
	}
	return texts
}

// advice explains how to fix an incompatible binary.
func (c *check) advice() string {
	affectsState := slices.ContainsFunc(c.order, func(f finding) bool { return f.subject == stateSubject })
	if affectsState && c.record.State.IsOwn() != c.binary.State.IsOwn() {
		return "Snapshot and Restore cannot be added or removed once a snapshot exists, because Connect's snapshots have their own " +
			"format. Undo that change, or copy the data to a new cluster with your commands"
	}

	when := "every member has written two snapshots since the command was last used"
	if c.isOnDisk {
		when = "later writes have displaced the command from the log (connect snapshot does not truncate the log of an on-disk state)"
	}
	return c.foreignAdvice + "Add new fields only at the end. Do not remove or reorder fields, or change their types. A command or its " +
		"arguments can change only after " + when + ": see \"Take two snapshots\" in docs/changing-a-service.md"
}

// hasChanges reports whether the binary encodes any value differently from the recorded types.
func (c *check) hasChanges() bool {
	differences := slices.Clone(c.state.Differences)
	for _, w := range c.writes {
		differences = append(differences, w.Differences...)
	}
	return slices.ContainsFunc(differences, func(d *typediff.Difference) bool { return d.Kind == typediff.Changed })
}

// nextRecord returns the record for a binary that has passed the check.
func (c *check) nextRecord() *Record {
	next := &Record{Format: recordFormat, Program: c.binary.Digest() + obeysJSON, Types: *c.binary,
		Dropped: c.record.DroppedBy(c.binary), Since: c.record.Since}
	maps.DeleteFunc(next.Dropped, func(position, _ string) bool { return c.binary.Initial[position] != "" })
	next.State, next.Writes = c.state.Merged(), map[string]value.Layout{}
	maps.Copy(next.Writes, c.binary.Writes)
	for name, w := range c.writes {
		next.Writes[name] = w.Merged()
	}
	for name, isInLog := range c.removed {
		if isInLog {
			next.Writes[name] = c.record.Writes[name]
		}
	}
	return next
}
