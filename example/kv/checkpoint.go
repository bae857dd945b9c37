package main

import (
	"slices"
	"strings"
)

// checkpoint holds the state needed to roll back a script. Most scripts modify a few keys, which are saved individually. Other
// commands fall back to a copy-on-write clone of the databases, which takes constant time but makes later writes copy tree nodes.
type checkpoint struct {
	made      uint64
	keys      []savedKey // values before their first modification
	databases []database // clone taken after the saved keys were modified; nil until needed
}

type savedKey struct {
	database int
	name     string
	removed  removals // the database's removal counters

	exists     bool
	text       stringValue
	collection storedCollection // zero for a string
	expires    bool
	at         int64
}

// savedKeysMax is small because saved keys are searched linearly.
const savedKeysMax = 16

func (s *store) checkpoint() *checkpoint {
	s.freezes++ // forces collections to be copied before they are modified
	return &checkpoint{made: s.made}
}

// save records the state that command is about to modify.
func (c *checkpoint) save(r *request, command *command) {
	if c.databases != nil || command.changesOnlyItsKeys() && c.saveKeys(r, command) {
		return
	}
	c.databases = make([]database, r.highest+1)
	for i := range c.databases {
		d := &r.databases[i]
		if c.databases[i] = d.frozen(); d.expires.byTime != nil {
			c.databases[i].expires.byTime = d.expires.byTime.Copy()
		}
	}
	r.freezes++
}

// changesOnlyItsKeys reports whether a command accesses only the keys that c.keys declares, in the selected database. Lookups count
// as modifications, because they delete expired keys.
func (c *command) changesOnlyItsKeys() bool {
	return (strings.HasPrefix(c.syntax, "key") || strings.HasPrefix(c.syntax, "source destination")) &&
		c.name != "copy" && c.name != "move" && c.name != "sort.store"
}

// saveKeys returns false if the command has too many keys, or one that is too long to copy.
func (c *checkpoint) saveKeys(r *request, command *command) bool {
	first, last, step := command.keys()
	if last < 0 {
		last += r.Len() + 1
	}
	for i := first - 1; i < last; i += step {
		if slices.ContainsFunc(c.keys, func(k savedKey) bool { return k.database == r.selected && k.name == string(r.Bytes(i)) }) {
			continue
		}
		if len(c.keys) == savedKeysMax || len(r.Bytes(i)) > pageBytes {
			return false
		}
		k := savedKey{database: r.selected, name: r.Arg(i), removed: r.removed}
		if k.text, k.exists = r.values.Get(k.name); k.exists {
			k.collection, _ = r.collections.Get(k.name)
			k.at, k.expires = r.expires.get(k.name)
		}
		c.keys = append(c.keys, k)
	}
	return true
}

func (s *store) rollBack(c *checkpoint) {
	if c.databases != nil {
		for i := copy(s.databases[:], c.databases); i <= s.highest; i++ { // reset databases first used after the clone
			s.databases[i] = database{removed: removals{period: s.databases[0].removed.period}}
		}
	}
	for _, k := range slices.Backward(c.keys) {
		k.restore(&s.databases[k.database])
	}
	s.made = c.made
}

func (k *savedKey) restore(d *database) {
	d.removed = k.removed
	d.values.Delete(k.name)
	d.collections.Delete(k.name)
	d.expires.clear(k.name)
	if k.exists {
		d.values.Set(k.name, k.text)
	}
	if k.collection != (storedCollection{}) {
		d.collections.Set(k.name, k.collection)
	}
	if k.expires {
		d.expires.set(k.name, k.at)
	}
}
