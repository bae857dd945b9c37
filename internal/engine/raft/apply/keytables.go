package apply

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/engine/idempotency"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/system/codec"
)

// keyTables holds the keyTable of each user, and indexes them so that no command has to visit all users.
//
// Below rollout.Format06, a table remains after its last key is gone, because Key.KeepFrom refers to its numbering. From then on,
// empty tables are dropped at the end of each entry, and the numbering of a returning user starts again.
type keyTables struct {
	byUser map[idempotency.User]*keyTable
	// byID has the keys of all users. An ID includes the user's name, so it never matches another user's key.
	byID map[[16]byte]*keyEntry
	// peak is the largest combined length of the two maps since they were allocated.
	peak int
	// recent and old are the sums of the tables' fields.
	recent, old keyTotal
	// bare is the number of old keys whose responses were evicted.
	bare int64
	// byDue has the tables with any keys, byOld those with old keys, and byRecent those with recent keys. byRecent depends on the
	// sizes of responses, so it must not affect replicated state.
	byDue, byOld, byRecent ranking[*keyTable]
	// byResponses has the tables with old keys that are not bare.
	byResponses ranking[*keyTable]
	// empty has the remaining tables of byUser.
	empty ranking[*keyTable]
	// changed holds the tables that were modified or dropped since the last on-disk commit. It is nil if the state is in memory.
	changed map[idempotency.User]*keyTable
}

// keyTotal is the number and the size of a set of keys.
type keyTotal struct{ count, bytes int64 }

func (k *keyTotal) add(e *keyEntry)    { k.count, k.bytes = k.count+1, k.bytes+e.size() }
func (k *keyTotal) remove(e *keyEntry) { k.count, k.bytes = k.count-1, k.bytes-e.size() }

func newKeyTables() *keyTables {
	return &keyTables{
		byUser: map[idempotency.User]*keyTable{},
		byID:   map[[16]byte]*keyEntry{},
		byDue: ranking[*keyTable]{
			compare:  func(a, b *keyTable) int { return cmp.Compare(a.due(), b.due()) },
			position: func(t *keyTable) *int { return &t.position.byDue },
		},
		byOld: ranking[*keyTable]{compare: evictionOrder, position: func(t *keyTable) *int { return &t.position.byOld }},
		byResponses: ranking[*keyTable]{
			compare:  responseOrder,
			position: func(t *keyTable) *int { return &t.position.byResponses },
		},
		byRecent: ranking[*keyTable]{
			compare:  func(a, b *keyTable) int { return cmp.Compare(b.recent.bytes, a.recent.bytes) },
			position: func(t *keyTable) *int { return &t.position.byRecent },
		},
		empty: ranking[*keyTable]{
			compare:  func(_, _ *keyTable) int { return 0 },
			position: func(t *keyTable) *int { return &t.position.empty },
		},
	}
}

// evictionOrder starts with the user who has the most old keys, and among those, the oldest key. It is part of the log format.
func evictionOrder(a, b *keyTable) int {
	return cmp.Or(cmp.Compare(b.old.count, a.old.count), cmp.Compare(a.oldest().created, b.oldest().created), cmp.Compare(a.user, b.user))
}

// responseOrder is like evictionOrder, for responses. It is part of the log format too.
func responseOrder(a, b *keyTable) int {
	return cmp.Or(cmp.Compare(b.oldResponses(), a.oldResponses()), evictionOrder(a, b))
}

// ensure returns the table of a user, and creates it if necessary.
func (ts *keyTables) ensure(user idempotency.User) *keyTable {
	t := cmp.Or(ts.byUser[user], ts.changed[user]) // a dropped table may still have records to delete
	if t == nil {
		t = &keyTable{all: ts, keyList: keyList{user: user}}
	}
	ts.byUser[user] = t
	return t
}

// find returns the key with one of two IDs, or nil. If both exist, it prefers one in the user's own table. A key can be in another
// table because commands without an envelope belong to user 0.
func (ts *keyTables) find(user idempotency.User, id, canonical [16]byte) *keyEntry {
	candidates := [...]*keyEntry{ts.byID[id], ts.byID[canonical]}
	for _, e := range candidates {
		if e != nil && e.user == user {
			return e
		}
	}
	return cmp.Or(candidates[:]...)
}

// update must be called after a table has changed, and before another one changes.
func (ts *keyTables) update(t *keyTable) {
	ts.byDue.update(t, t.oldest() != nil)
	ts.byOld.update(t, t.old.count > 0)
	ts.byResponses.update(t, t.oldResponses() > 0)
	ts.byRecent.update(t, t.recent.count > 0)
	ts.empty.update(t, t.oldest() == nil && t.isUsed())
	if ts.changed != nil {
		ts.changed[t.user] = t
	}
	size := len(ts.byUser) + len(ts.byID)
	if ts.peak = max(ts.peak, size); size < ts.peak/4 { // a Go map never shrinks
		ts.byUser, ts.byID, ts.peak = maps.Collect(maps.All(ts.byUser)), maps.Collect(maps.All(ts.byID)), size
	}
}

// expire marks the keys that have reached keyAgeMin as old, and removes those that are older than keyAgeMax.
func (ts *keyTables) expire(clock int64) {
	for ts.byDue.Len() > 0 && ts.byDue.first().due() <= uint64(clock) {
		t := ts.byDue.first()
		t.age(clock)
		t.expire(clock)
		ts.update(t)
	}
}

// evictOld removes the old responses and then the old keys that exceed the counts of r.
func (ts *keyTables) evictOld(r *replica.Retention) {
	for ts.old.count > ts.bare && ts.old.count-ts.bare+ts.recent.count > int64(r.Responses) {
		t := ts.byResponses.first()
		t.evictResponse()
		ts.update(t)
	}
	for ts.old.count > 0 && ts.old.count+ts.recent.count > int64(r.Keys) {
		t := ts.byOld.first()
		t.removeOldest()
		ts.update(t)
	}
}

// OldestKey returns the replicated time at which the oldest idempotency key was created, or 0. If
// several users have old keys, it considers the one whose keys would be evicted first.
func (s *State) OldestKey() int64 {
	for _, tables := range [...]*ranking[*keyTable]{&s.keys.byOld, &s.keys.byDue} {
		if tables.Len() > 0 {
			return tables.first().oldest().created
		}
	}
	return 0
}

// dropEmpty removes the tables that have no keys.
func (ts *keyTables) dropEmpty() {
	for ts.empty.Len() > 0 {
		t := ts.empty.first()
		t.first = 0
		delete(ts.byUser, t.user)
		ts.update(t)
	}
}

// load decodes the next snapshot block or on-disk record of a user's table.
func (ts *keyTables) load(user idempotency.User, src []byte, clock int64) error {
	t := ts.ensure(user)
	err := t.load(src)
	t.age(clock)
	ts.update(t)
	return err
}

// freeze captures the tables for a snapshot, which lists them by user.
func (ts *keyTables) freeze() (lists []keyList) {
	for _, t := range ts.byUser {
		lists = append(lists, t.keyList)
	}
	return lists
}

func (ts *keyTables) markCommitted() {
	if len(ts.changed) == 0 {
		return
	}
	for _, t := range ts.changed {
		t.markCommitted()
	}
	ts.changed = map[idempotency.User]*keyTable{}
}

// readRecords loads the tables from their on-disk records, which may be in any order.
func (ts *keyTables) readRecords(records []contract.Record, clock int64) error {
	slices.SortFunc(records, func(a, b contract.Record) int { return bytes.Compare(a.Key, b.Key) })
	for _, r := range records {
		var user idempotency.User
		if name, hasUser := bytes.CutPrefix(r.Key, userKeyRecordPrefix); hasUser {
			d := codec.NewReader(name)
			user = idempotency.User(d.U64())
		}
		if err := ts.load(user, r.Value, clock); err != nil {
			return err
		}
	}
	ts.markCommitted()
	return nil
}
