package main

import "github.com/tidwall/btree"

// databaseCount is how many databases SELECT chooses from.
const databaseCount = 16

// database is a set of keys with their values. Its trees are copy-on-write, so snapshots can be written while commands are applied.
type database struct {
	values  btree.Map[string, stringValue] // of all keys; empty for a key whose value is in others
	others  btree.Map[string, held]        // the values that are not strings
	expires deadlines
	removed removals
}

// isUsed reports whether the database differs from a new one.
func (d *database) isUsed() bool {
	return d.values.Len() > 0 || d.removed.current > 0 || d.removed.before > 0
}

func (d *database) isCollection(key string) bool {
	_, ok := d.others.Get(key)
	return ok
}

func (d *database) clear() {
	d.removed.current += uint64(d.values.Len())
	d.values.Clear()
	d.others.Clear()
	d.expires = deadlines{}
}

// frozen returns a copy for a snapshot.
func (d *database) frozen() database {
	return database{values: *d.values.Copy(), others: *d.others.Copy(), expires: d.expires.copy(), removed: d.removed}
}

// choose makes the request work on a database. A number from the arguments of a command has to pass databaseOf first: it may belong to
// a group, or the databases may not be parted.
func (r *request) choose(number int) {
	r.selected, r.database = number, &r.databases[number]
	if number > r.highest && !r.isRead {
		r.highest = number
	}
}

// in returns the same request for another database.
func (r *request) in(number int) *request {
	other := *r
	other.choose(number)
	return &other
}
