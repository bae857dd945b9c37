package main

import (
	"slices"
	"strings"
)

// checkpoint is a state to which a script can be rolled back. Most scripts change a few keys, so it saves these one by one. For any
// other command it copies the databases. That takes constant time, but the next writes copy all nodes of the trees that they change.
type checkpoint struct {
	made      uint64
	keys      []savedKey // as they were before their first change
	databases []database // up to the highest, with the changes to keys; nil = not copied yet
}

type savedKey struct {
	database int
	name     string
	removed  removals // of the database

	exists     bool
	text       stringValue
	collection held // zero for a string
	expires    bool
	at         int64
}

// savedKeysMax bounds the keys of a checkpoint, which are searched one by one.
const savedKeysMax = 16

func (s *store) checkpoint() *checkpoint {
	s.freezes++ // so that a collection is copied before it changes
	return &checkpoint{made: s.made}
}

// save keeps what a command is about to change.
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

// changesOnlyItsKeys reports whether a command reaches no keys but those of the method keys, and no other database. Even looking at a key
// removes it if it has expired.
func (c *command) changesOnlyItsKeys() bool {
	return (strings.HasPrefix(c.syntax, "key") || strings.HasPrefix(c.syntax, "source destination")) &&
		c.name != "copy" && c.name != "move" && c.name != "sort.store"
}

// saveKeys reports false if the command has too many keys, or one that is too long to copy.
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
			k.collection, _ = r.others.Get(k.name)
			k.at, k.expires = r.expires.of(k.name)
		}
		c.keys = append(c.keys, k)
	}
	return true
}

func (s *store) rollBack(c *checkpoint) {
	if c.databases != nil {
		for i := copy(s.databases[:], c.databases); i <= s.highest; i++ { // it was new, but for the period of its removals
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
	d.others.Delete(k.name)
	d.expires.clear(k.name)
	if k.exists {
		d.values.Set(k.name, k.text)
	}
	if k.collection != (held{}) {
		d.others.Set(k.name, k.collection)
	}
	if k.expires {
		d.expires.set(k.name, k.at)
	}
}
