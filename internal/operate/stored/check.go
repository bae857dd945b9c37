package stored

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/connectraft/connect/internal/value"
)

// check compares a program with a record, and looks for stored values that the differences affect.
type check struct {
	record  *Record
	program *Types
	state   *value.Comparison
	writes  map[string]*value.Comparison // of the commands that both have
	removed map[string]bool              // commands that the program lacks; true = a log has one
	found   map[finding]string           // the texts for people
	order   []finding
	// unread is the first error of reading the data. A node that starts ignores it: it reports and repairs damage when it
	// starts its groups.
	unread error
	// verifies makes run read the snapshots even if no difference can affect them.
	verifies bool
}

// finding is a difference that affects a stored value.
type finding struct {
	weight         weight
	subject, types string
}

type weight uint8

const (
	certain  weight = iota // the value was stored with the recorded types
	doubtful               // the value is older than the record
)

// findingsMax bounds how many findings are reported.
const findingsMax = 8

func newCheck(r *Record, program *Types) *check {
	c := &check{record: r, program: program, state: value.Compare(r.State, program.State),
		writes: map[string]*value.Comparison{}, removed: map[string]bool{}, found: map[finding]string{}}
	for name, layout := range r.Writes {
		if now := program.Writes[name]; now != nil {
			c.writes[name] = value.Compare(layout, now)
		} else {
			c.removed[name] = false
		}
	}
	return c
}

// run reads only what may be affected. If the program has only added or renamed something, that is nothing at all.
func (c *check) run(ctx context.Context, data Data) error {
	c.checkEffects()
	readsState := len(c.state.Differences) > 0 || len(c.program.Initial.Renewed(c.record.Dropped)) > 0
	readsLog := len(c.removed) > 0
	for _, w := range c.writes {
		readsLog = readsLog || len(w.Differences) > 0
	}
	for _, group := range data.groups() {
		// A node starts from its newest snapshot, and from the one before if that is damaged. A program that lacks a field or a
		// command stops when it meets one, so only a start from the newest has to work. Other differences may go unnoticed.
		snapshots := data.snapshots(group)
		newest, oldest := uint64(0), uint64(0)
		for i, index := range snapshots {
			if i == 0 {
				newest = index
			} else {
				oldest = index
			}
			if readsState {
				c.unread = cmp.Or(c.unread, data.readState(ctx, group, index, func(r io.Reader) { c.checkState(r, group, index, i == 0) }))
			} else if c.verifies {
				c.unread = cmp.Or(c.unread, data.readState(ctx, group, index, func(io.Reader) {}))
			}
		}
		// The store does not list a snapshot that it knows to be damaged. The log of a new group begins after index 1.
		if begins := data.Log.Group(group).Mark().Index; c.verifies && len(snapshots) == 0 && begins > 1 {
			c.unread = cmp.Or(c.unread, fmt.Errorf("the log of group %d starts after index %d, and no snapshot covers that index", group, begins))
		}
		if readsLog {
			c.unread = cmp.Or(c.unread, data.readCommands(ctx, group, oldest, func(index uint64, name, args []byte) {
				// A state on disk may have applied any part of its log.
				c.checkCommand(name, args, group, index, index > newest && !c.program.IsOnDisk)
			}))
		}
	}
	return ctx.Err()
}

// checkEffects rejects a program that has another effect name for an existing outbox. Items get their keys from that name, also when
// the log is replayed, so a receiver would see one item under two keys. The data does not matter: during a rolling upgrade, old and
// new members would give different keys to any new item.
func (c *check) checkEffects() {
	for _, position := range slices.Sorted(maps.Keys(c.program.Effects)) {
		name, before := c.program.Effects[position], c.record.Effects[position]
		what := fmt.Sprintf("the effect %q was renamed to %q", before, name)
		isRenamed := before != "" && before != name
		if c.record.Effects == nil { // release 0.4 records only which fields and which names exist
			what = fmt.Sprintf("the effect %q had another name", name)
			isRenamed = c.record.Initial[position] != "" && c.record.Writes[name] == nil && len(c.removed) > 0
		}
		if isRenamed {
			f := finding{weight: certain, subject: what}
			c.found[f] = what + ", which would change the keys of its pending items (restore the name)"
			c.order = append(c.order, f)
		}
	}
}

func (c *check) checkState(r io.Reader, group, index uint64, isLoaded bool) {
	for _, d := range c.state.FindInState(r, c.record.DroppedBy(c.program), c.program.Initial) {
		if d.Kind != value.Missing || isLoaded {
			c.noteDifference(stateSubject, d, "snapshot", group, index)
		}
	}
}

func (c *check) checkCommand(name, args []byte, group, index uint64, isReplayed bool) {
	if _, isRemoved := c.removed[string(name)]; isRemoved {
		if c.removed[string(name)] = true; isReplayed {
			c.note(string(name), fmt.Sprintf("the command %q is missing", name), "stored with "+c.record.Writes[string(name)].String(),
				"log entry", group, index)
		}
	}
	w := c.writes[string(name)]
	if w == nil || len(w.Differences) == 0 {
		return
	}
	for _, d := range w.Find(args) {
		if d.Kind != value.Missing || isReplayed {
			c.noteDifference(argumentsSubject(string(name)), d, "log entry", group, index)
		}
	}
}

// note records what was found in a snapshot or a log entry. Only the first finding about the same types is kept.
func (c *check) note(subject, what, types, in string, group, index uint64) {
	f := finding{certain, subject, types}
	if index <= c.record.Since[group] {
		f.weight = doubtful
	}
	if c.found[f] == "" {
		c.found[f] = fmt.Sprintf("%s (%s), found in %s %d of group %d", what, types, in, index, group)
		c.order = append(c.order, f)
	}
}

func (c *check) noteDifference(subject string, d *value.Difference, in string, group, index uint64) {
	c.note(subject, "in "+subject+", "+d.What, "stored: "+d.Stored+", this program: "+d.Now, in, group, index)
}

func (c *check) findings(w weight) (texts []string) {
	for _, f := range c.order {
		if f.weight == w {
			texts = append(texts, c.found[f])
		}
	}
	if more := len(texts) - findingsMax; more > 0 {
		texts = append(texts[:findingsMax], fmt.Sprintf("and %d more", more))
	}
	return texts
}

// advice says what to do about a program that is refused.
func (c *check) advice() string {
	when := "every member has written two snapshots since the command was last used"
	if c.record.IsOnDisk {
		when = "later writes have displaced the command from the log (connect snapshot does not truncate the log of an on-disk state)"
	}
	return "Add new fields only at the end. Do not reorder fields or change their types. A command or its " +
		"arguments can change only after " + when + ": see \"Stored types\" in docs/upgrades.md"
}

// hasChanges reports whether the program stores something in another way than the record says.
func (c *check) hasChanges() bool {
	differences := slices.Clone(c.state.Differences)
	for _, w := range c.writes {
		differences = append(differences, w.Differences...)
	}
	return slices.ContainsFunc(differences, func(d *value.Difference) bool { return d.Kind == value.Changed })
}

// nextRecord returns the record for a program that has passed the check.
func (c *check) nextRecord() *Record {
	next := &Record{Format: recordFormat, Program: c.program.digest(), Types: *c.program,
		Dropped: c.record.DroppedBy(c.program), Since: c.record.Since}
	maps.DeleteFunc(next.Dropped, func(position, _ string) bool { return c.program.Initial[position] != "" })
	next.State, next.Writes = c.state.Merged(), map[string]value.Layout{}
	maps.Copy(next.Writes, c.program.Writes)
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
