package main

import "github.com/connectraft/connect/example/kv/internal/sorted"

const databaseCount = 16

// database is a set of keys with their values. Its trees are copy-on-write, so snapshots can be written while commands are applied.
type database struct {
	values      sorted.Map[string, stringValue]      // contains every key; the value is empty for a collection
	collections sorted.Map[string, storedCollection] // non-string values
	expires     deadlines
	removed     removals

	isWrittenOnce bool // set in the copy for a snapshot, which then releases what it has written
}

// isUsed reports whether the database differs from a new one.
func (d *database) isUsed() bool {
	return d.values.Len() > 0 || d.removed.current > 0 || d.removed.previous > 0
}

func (d *database) isCollection(key string) bool {
	_, ok := d.collections.Get(key)
	return ok
}

func (d *database) clear() {
	d.removed.current += uint64(d.values.Len())
	d.values.Clear()
	d.collections.Clear()
	d.expires = deadlines{}
}

func (d *database) frozen() database {
	return database{values: *d.values.Copy(), collections: *d.collections.Copy(), expires: d.expires.copy(), removed: d.removed}
}

// selectDatabase switches the request to a database. An index supplied by a client must be validated by parseDatabase first,
// because it may refer to a Raft group, or multiple databases may not be enabled.
func (r *request) selectDatabase(number int) {
	r.selected, r.database = number, &r.databases[number]
	if number > r.highest && !r.isRead {
		r.highest = number
	}
}

// withDatabase returns a copy of the request that operates on another database.
func (r *request) withDatabase(number int) *request {
	other := *r
	other.selectDatabase(number)
	return &other
}
