package apply

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/connectraft/connect/internal/raft/idempotency"
	"github.com/connectraft/connect/internal/system/codec"
	"github.com/connectraft/connect/statemachine"
)

// keyTables holds a keyTable for each user who has ever stored a key, sorted by user.
type keyTables []*keyTable

func (ts keyTables) search(user idempotency.User) (index int, found bool) {
	return slices.BinarySearchFunc(ts, user, func(t *keyTable, user idempotency.User) int { return cmp.Compare(t.user, user) })
}

// of returns the table of a user, or nil.
func (ts keyTables) of(user idempotency.User) *keyTable {
	if i, found := ts.search(user); found {
		return ts[i]
	}
	return nil
}

// ensure returns the table of a user, and creates it if necessary.
func (ts *keyTables) ensure(user idempotency.User) *keyTable {
	i, found := ts.search(user)
	if !found {
		*ts = slices.Insert(*ts, i, &keyTable{user: user})
	}
	return (*ts)[i]
}

// find returns the user's key with one of two IDs, or nil. It also searches the table of user 0, which has the keys that were stored
// without an envelope. For user 0 it searches all tables, because a node of release 0.4 forwards a retry without its user. An ID
// includes the user's name, so it never matches another user's key.
func (ts keyTables) find(user idempotency.User, id, canonical [16]byte) *keyEntry {
	if user != 0 {
		ts = keyTables{ts.of(user), ts.of(0)}
	}
	for _, t := range ts {
		if t == nil {
			continue
		}
		if e := cmp.Or(t.byID[id], t.byID[canonical]); e != nil {
			return e
		}
	}
	return nil
}

func (ts keyTables) bytes() (total int64) {
	for _, t := range ts {
		total += t.bytes
	}
	return total
}

func (ts keyTables) expire(clock int64) {
	for _, t := range ts {
		t.expire(clock)
	}
}

func (ts keyTables) markCommitted() {
	for _, t := range ts {
		t.markCommitted()
	}
}

// readRecords loads the tables from their on-disk records, which may be in any order.
func (ts *keyTables) readRecords(records []statemachine.Record) error {
	slices.SortFunc(records, func(a, b statemachine.Record) int { return bytes.Compare(a.Key, b.Key) })
	for _, r := range records {
		var user idempotency.User
		if name, hasUser := bytes.CutPrefix(r.Key, userKeyRecordPrefix); hasUser {
			d := codec.NewReader(name)
			user = idempotency.User(d.U64())
		}
		if err := ts.ensure(user).load(r.Value); err != nil {
			return err
		}
	}
	ts.markCommitted()
	return nil
}
