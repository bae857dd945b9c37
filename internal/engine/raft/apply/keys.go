package apply

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/engine/idempotency"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/engine/rollout"
	"github.com/connectraft/connect/internal/system/codec"
)

// These are the limits of the key table. The ages are in nanoseconds of replicated time, and are part of the log format.
const (
	keyAgeMax         = 24 * hour // older keys expire
	keyAgeMin         = 300e9     // younger keys and their responses are never evicted
	keyResponseBytes  = 64 << 10  // larger responses are not stored
	keyOverheadBytes  = 128       // approximates the memory of a key without its response
	userOverheadBytes = 256       // approximates the memory of each keyTable after the first
)

// keyTable stores the first response for each idempotency key of one user. Keys are numbered consecutively, and removed oldest first.
//
// Invariant: at a given log index every replica has the same keys.
//
// Responses can differ in size, because a new binary may add a field or reword an error. If each replica enforced the byte
// limit itself, replicas would apply different writes, and a replay could reject an acknowledged one. The leader therefore
// puts its own Evictions into each command, and replicas evict accordingly. As a result, the tables can exceed their limit by
// the writes that are in flight.
type keyTable struct {
	keyList
	// all holds the totals and indexes that include this table, and position is the table's place in each ranking.
	all      *keyTables
	position struct{ byDue, byOld, byResponses, byRecent, empty int }
	// The list consists of the old keys, which can be evicted, followed by the recent keys, which start at oldestRecent.
	old, recent  keyTotal
	oldestRecent *keyEntry
	// The last on-disk commit contains the keys with numbers in [committedFirst, committedEnd).
	committedFirst, committedEnd uint64
}

// keyList is the part of a keyTable that is stored.
type keyList struct {
	user idempotency.User
	// first is the number of the oldest key, or of the next key if the table is empty. It is 0 in a new or dropped table.
	first uint64
	// bare has the old keys whose responses were evicted. They precede the keys in full.
	bare, full keyQueue
}

// oldest returns the first key, or nil.
func (t *keyList) oldest() *keyEntry { return cmp.Or(t.bare.oldest, t.full.oldest) }

// keyEntry is immutable, except that next is set once. A snapshot can therefore read the list concurrently with apply.
type keyEntry struct {
	id, fingerprint [16]byte
	user            idempotency.User
	number          uint64
	created         int64
	response        []byte // nil if the response was too large, or was evicted
	next            *keyEntry
	// hasFailed is set if response is nil and was an error. Below rollout.Format14, it is never set.
	hasFailed bool
}

func (e *keyEntry) size() int64 { return keyOverheadBytes + int64(len(e.response)) }

// applyKeyedCommand applies a command at most once per idempotency key. For a duplicate, it returns a copy of the first response.
func (s *State) applyKeyedCommand(meta contract.Meta, c *replica.Command) (response []byte, rejection, err error) {
	// A command without an envelope uses only the table of user 0.
	envelope, id := replica.Envelope{}, c.Key.ID
	if c.Envelope != nil {
		envelope, id = *c.Envelope, c.Key.Canonical
	}
	if e := s.keys.find(envelope.User, c.Key.ID, id); e != nil {
		switch {
		case e.fingerprint != c.Key.Fingerprint:
			return nil, idempotency.ErrKeyReused, nil
		case e.hasFailed:
			return nil, idempotency.ErrFailureGone, nil
		case e.response == nil:
			return nil, idempotency.ErrResponseGone, nil
		}
		return bytes.Clone(e.response), nil, nil
	}
	if hasCapacity := s.makeKeyCapacity(envelope, c.Key.KeepFrom); !hasCapacity && !envelope.MayExceed {
		return nil, idempotency.ErrKeyLimit, nil
	}
	if response, err = s.machine.Apply(meta, c.Data); err != nil {
		return nil, nil, err
	}
	if s.isTemporary(response) {
		return response, nil, nil
	}
	e := &keyEntry{id: id, fingerprint: c.Key.Fingerprint, created: s.at.Clock}
	if len(response) <= keyResponseBytes {
		e.response = append([]byte{}, response...)
	} else if s.format >= rollout.Format14 {
		e.hasFailed = contract.IsError(response)
	}
	t := s.keys.ensure(envelope.User)
	t.add(e)
	s.keys.update(t)

	if observer := contract.As[idempotency.Observer](s.machine); observer != nil {
		observer.AfterKey(id)
	}
	return response, nil, nil
}

// isTemporary reports whether the response to the last command is an error that a retry may resolve.
func (s *State) isTemporary(response []byte) bool {
	if !contract.IsError(response) {
		return false
	}
	m := s.versioned()
	return m != nil && m.IsTemporary()
}

// makeKeyCapacity reports whether another key is within the leader's limit. Without a Retention, it first evicts the victim's keys.
func (s *State) makeKeyCapacity(e replica.Envelope, keepFrom uint64) bool {
	if e.Retention != nil {
		return s.keys.recent.count <= int64(e.Retention.RecentKeys)
	}
	victim := s.keys.byUser[e.Victim]
	if victim == nil || keepFrom == 0 {
		return true
	}
	defer s.keys.update(victim)
	return victim.evict(keepFrom, s.at.Clock)
}

// evict removes the keys with numbers below keepFrom. It reports false if it stopped at a key that is too recent.
func (t *keyTable) evict(keepFrom uint64, clock int64) (isComplete bool) {
	for t.oldest() != nil && t.first < keepFrom {
		if clock-t.oldest().created < keyAgeMin {
			return false
		}
		t.removeOldest()
	}
	return true
}

func (t *keyTable) isUsed() bool { return t.first != 0 }

// end returns the number of the next key.
func (t *keyTable) end() uint64 { return t.first + uint64(t.old.count+t.recent.count) }

// oldResponses returns the number of old keys whose responses have not been evicted.
func (t *keyTable) oldResponses() int64 { return t.old.count - t.bare.count }

// register assigns the next number to a key, and makes it available to find.
func (t *keyTable) register(e *keyEntry) {
	t.first = max(t.first, 1)
	e.user, e.number = t.user, t.end()
	t.all.byID[e.id] = e
}

// add appends a recent key.
func (t *keyTable) add(e *keyEntry) {
	t.register(e)
	t.full.push(e)
	if t.oldestRecent == nil {
		t.oldestRecent = e
	}
	t.recent.add(e)
	t.all.recent.add(e)
}

// addBare appends a registered key without a response to the bare keys.
func (t *keyTable) addBare(e *keyEntry) {
	t.bare.push(e)
	t.all.bare++
	t.old.add(e)
	t.all.old.add(e)
}

// evictResponse removes the oldest response, whose key must be old. It replaces the entry, because
// a snapshot may be reading it.
func (t *keyTable) evictResponse() {
	e := t.full.pop()
	t.old.remove(e)
	t.all.old.remove(e)

	bare := *e
	bare.response, bare.next = nil, nil
	bare.hasFailed = e.hasFailed || contract.IsError(e.response)
	t.all.byID[e.id] = &bare
	t.addBare(&bare)
}

// removeOldest removes the first key, which must be old.
func (t *keyTable) removeOldest() {
	queue := &t.full
	if t.bare.count > 0 {
		queue = &t.bare
		t.all.bare--
	}

	e := queue.pop()
	delete(t.all.byID, e.id)
	t.old.remove(e)
	t.all.old.remove(e)
	t.first++
}

// due returns the time at which age or expire next changes the table, which must not be empty.
func (t *keyTable) due() uint64 {
	expiry := uint64(t.oldest().created) + keyAgeMax + 1 // unsigned, so that no clock can cause an overflow
	if t.oldestRecent == nil {
		return expiry
	}
	return min(expiry, uint64(t.oldestRecent.created)+keyAgeMin)
}

// age marks the keys that have reached keyAgeMin as old.
func (t *keyTable) age(clock int64) {
	for e := t.oldestRecent; e != nil && clock-e.created >= keyAgeMin; e = e.next {
		t.recent.remove(e)
		t.all.recent.remove(e)
		t.old.add(e)
		t.all.old.add(e)
		t.oldestRecent = e.next
	}
}

// expire removes the keys that are older than keyAgeMax.
func (t *keyTable) expire(clock int64) {
	for t.oldest() != nil && clock-t.oldest().created > keyAgeMax {
		t.removeOldest()
	}
}

// The table is stored as a header followed by the keys, oldest first. Each is a snapshot block or an on-disk record. Unless the user
// is 0, the block or the record's name starts with the user, as a u64. The contents are:
//
//	header: uvarint first
//	key:    ID, 16 bytes │ fingerprint, 16 bytes │ uvarint created │ u8 flags │ response

// The flags of a stored key. keyIsBare and keyHasFailed require rollout.Format14.
const (
	keyHasResponse = 1 << iota
	keyIsBare
	keyHasFailed
)

func (t *keyList) appendHeader(dst []byte) []byte { return binary.AppendUvarint(dst, t.first) }

// appendKey appends one of the list's keys.
func (t *keyList) appendKey(dst []byte, e *keyEntry) []byte {
	var flags byte
	if e.response != nil {
		flags = keyHasResponse
	} else if e.number < t.first+uint64(t.bare.count) {
		flags = keyIsBare
	}
	if e.hasFailed {
		flags |= keyHasFailed
	}

	dst = append(append(dst, e.id[:]...), e.fingerprint[:]...)
	dst = binary.AppendUvarint(dst, uint64(e.created))
	return append(append(dst, flags), e.response...)
}

// load decodes the header on the first call, and one key on each later call.
func (t *keyTable) load(src []byte) error {
	d := codec.NewReader(src)
	if !t.isUsed() {
		t.first = d.Uvarint()
		return checkEnd(&d, "idempotency key table header")
	}
	e := new(keyEntry)
	copy(e.id[:], d.Take(16))
	copy(e.fingerprint[:], d.Take(16))
	e.created = int64(d.Uvarint())
	flags := d.U8()
	if flags == keyHasResponse {
		e.response = append([]byte{}, d.Rest()...)
	}
	e.hasFailed = flags&keyHasFailed != 0

	isBare := flags&keyIsBare != 0
	isMisplaced := t.all.byID[e.id] != nil || isBare && t.full.count > 0
	if d.Failed() || len(e.response) > keyResponseBytes || isMisplaced {
		return fmt.Errorf("%w: idempotency key", ErrMalformed)
	}

	if isBare {
		t.register(e)
		t.addBare(e)
	} else {
		t.add(e)
	}
	return nil
}

// writeBlocks writes the table to a snapshot. A copy of the keyList can do so while the original changes.
func (t *keyList) writeBlocks(b *blockWriter) {
	prefix := []byte{tagKeys}
	if t.user != 0 {
		prefix = binary.LittleEndian.AppendUint64([]byte{tagUserKeys}, uint64(t.user))
	}
	b.add(func(dst []byte) []byte { return t.appendHeader(append(dst, prefix...)) })
	for _, queue := range [...]*keyQueue{&t.bare, &t.full} {
		for e := range queue.from(queue.oldest) {
			b.add(func(dst []byte) []byte { return t.appendKey(append(dst, prefix...), e) })
		}
	}
}

// keyRecordPrefix is the name of the header's record for user 0, and userKeyRecordPrefix precedes any other user. The record of a
// key has the key's number appended, in big endian.
var keyRecordPrefix, userKeyRecordPrefix = []byte("idempotency"), []byte("userkeys")

// appendRecords appends the on-disk records that have changed since markCommitted.
func (t *keyTable) appendRecords(records []contract.Record) []contract.Record {
	prefix := keyRecordPrefix
	if t.user != 0 {
		prefix = binary.LittleEndian.AppendUint64(bytes.Clone(userKeyRecordPrefix), uint64(t.user))
	}
	name := func(number uint64) []byte { return binary.BigEndian.AppendUint64(bytes.Clone(prefix), number) }
	if t.first != t.committedFirst {
		header := contract.Record{Key: prefix}
		if t.isUsed() {
			header.Value = t.appendHeader(nil)
		}
		records = append(records, header)
	}
	for removed := t.committedFirst; removed < min(t.first, t.committedEnd); removed++ {
		records = append(records, contract.Record{Key: name(removed)})
	}
	// Committed numbers lie beyond the end only if the table was dropped since.
	for removed := max(t.committedFirst, t.end()); removed < t.committedEnd; removed++ {
		records = append(records, contract.Record{Key: name(removed)})
	}
	for _, queue := range [...]*keyQueue{&t.bare, &t.full} {
		for e := range queue.from(queue.uncommitted) {
			records = append(records, contract.Record{Key: name(e.number), Value: t.appendKey(nil, e)})
		}
	}
	return records
}

func (t *keyTable) markCommitted() {
	t.committedFirst, t.committedEnd = t.first, t.end()
	t.bare.uncommitted, t.full.uncommitted = nil, nil
}
