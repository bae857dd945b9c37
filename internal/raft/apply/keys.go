package apply

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/connectraft/connect/internal/raft/idempotency"
	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/internal/system/codec"
	"github.com/connectraft/connect/statemachine"
)

// These are the limits of the key table. The ages are in nanoseconds of replicated time, and are part of the log format.
const (
	keyAgeMax        = 24 * hour // older keys expire
	keyAgeMin        = 300e9     // younger keys are never evicted
	keyTableBytes    = 64 << 20
	keyResponseBytes = 64 << 10 // larger responses are not stored
	keyOverheadBytes = 128      // approximates the memory of a key without its response
)

// keyTable stores the first response for each idempotency key. Keys are numbered consecutively, and removed oldest first.
//
// Invariant: at a given log index every replica has the same keys.
//
// Responses can differ in size, because a new binary may add a field or reword an error. If each replica enforced the byte
// limit itself, replicas would apply different writes, and a replay could reject an acknowledged one. The leader therefore
// puts its own keepFrom into each command, and replicas evict according to that number. As a result, the table can exceed its
// limit by the writes that are in flight.
type keyTable struct {
	// first is the number of the oldest key, or of the next key if the table is empty. It is 0 until the group uses keys.
	first          uint64
	byID           map[[16]byte]*keyEntry
	oldest, newest *keyEntry
	// bytes is the total size of the keys.
	bytes int
	// keepFrom starts the longest suffix of the list that fits into keyTableBytes. keepBytes is the size of that suffix.
	keepFrom  *keyEntry
	keepBytes int
	// The last on-disk commit contains the keys with numbers in [committedFirst, committedEnd). uncommitted is the oldest key
	// that was added since then.
	committedFirst, committedEnd uint64
	uncommitted                  *keyEntry
}

// keyEntry is immutable, except that next is set once. A snapshot can therefore read the list concurrently with apply.
type keyEntry struct {
	id, fingerprint [16]byte
	number          uint64
	created         int64
	response        []byte // nil if the response was too large
	next            *keyEntry
}

func (e *keyEntry) size() int { return keyOverheadBytes + len(e.response) }

// applyKeyedCommand applies a command at most once per idempotency key. For a duplicate, it returns a copy of the first response.
func (s *State) applyKeyedCommand(meta statemachine.Meta, c *replica.Command) (response []byte, rejection, err error) {
	t := &s.keys
	if e := t.byID[c.Key.ID]; e != nil {
		switch {
		case e.fingerprint != c.Key.Fingerprint:
			return nil, idempotency.ErrKeyReused, nil
		case e.response == nil:
			return nil, idempotency.ErrResponseGone, nil
		}
		return bytes.Clone(e.response), nil, nil
	}
	for t.oldest != nil && t.first < c.Key.KeepFrom {
		if s.at.Clock-t.oldest.created < keyAgeMin {
			return nil, idempotency.ErrKeyLimit, nil
		}
		t.removeOldest()
	}
	if response, err = s.machine.Apply(meta, c.Data); err != nil {
		return nil, nil, err
	}
	e := &keyEntry{id: c.Key.ID, fingerprint: c.Key.Fingerprint, created: s.at.Clock}
	if len(response) <= keyResponseBytes {
		e.response = append([]byte{}, response...)
	}
	t.add(e)
	return response, nil, nil
}

// KeepKeysFrom returns the number of the oldest idempotency key that fits into the byte limit on this replica. It returns 0 if
// the group has never used keys.
func (s *State) KeepKeysFrom() uint64 {
	if e := s.keys.keepFrom; e != nil {
		return e.number
	}
	return s.keys.first
}

func (t *keyTable) isUsed() bool { return t.first != 0 }

// end returns the number of the next key.
func (t *keyTable) end() uint64 { return t.first + uint64(len(t.byID)) }

// add appends a key and assigns its number.
func (t *keyTable) add(e *keyEntry) {
	if t.oldest == nil {
		t.first, t.byID = max(t.first, 1), map[[16]byte]*keyEntry{}
		t.oldest, t.keepFrom = e, e
	} else {
		t.newest.next = e
	}
	e.number = t.end()
	t.newest, t.byID[e.id] = e, e
	if t.uncommitted == nil {
		t.uncommitted = e
	}
	t.bytes += e.size()
	t.keepBytes += e.size()
	for t.keepBytes > keyTableBytes {
		t.advanceKeepFrom()
	}
}

func (t *keyTable) advanceKeepFrom() {
	t.keepBytes -= t.keepFrom.size()
	t.keepFrom = t.keepFrom.next
}

func (t *keyTable) removeOldest() {
	e := t.oldest
	if t.keepFrom == e {
		t.advanceKeepFrom()
	}
	if t.uncommitted == e {
		t.uncommitted = e.next
	}
	delete(t.byID, e.id)
	t.bytes -= e.size()
	t.first, t.oldest = t.first+1, e.next
	if t.oldest == nil {
		t.byID, t.newest = nil, nil // a Go map never shrinks
	}
}

// expire removes the keys that are older than keyAgeMax.
func (t *keyTable) expire(clock int64) {
	for t.oldest != nil && clock-t.oldest.created > keyAgeMax {
		t.removeOldest()
	}
}

// The table is stored as a header followed by the keys, oldest first. Each is a snapshot block or an on-disk record:
//
//	header: uvarint first
//	key:    ID, 16 bytes │ fingerprint, 16 bytes │ uvarint created │ u8 1 if the response is stored │ response

func (t *keyTable) appendHeader(dst []byte) []byte { return binary.AppendUvarint(dst, t.first) }

func (e *keyEntry) appendTo(dst []byte) []byte {
	dst = append(append(dst, e.id[:]...), e.fingerprint[:]...)
	dst = binary.AppendUvarint(dst, uint64(e.created))
	if e.response == nil {
		return append(dst, 0)
	}
	return append(append(dst, 1), e.response...)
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
	if d.U8() == 1 {
		e.response = append([]byte{}, d.Rest()...)
	}
	if d.Failed() || len(e.response) > keyResponseBytes || t.byID[e.id] != nil {
		return fmt.Errorf("%w: idempotency key", ErrMalformed)
	}
	t.add(e)
	return nil
}

// writeBlocks writes the table to a snapshot. A shallow copy of the table can do so while the original changes.
func (t *keyTable) writeBlocks(b *blockWriter) {
	b.addTagged(tagKeys, t.appendHeader)
	for e := t.oldest; e != nil; e = e.next {
		b.addTagged(tagKeys, e.appendTo)
		if e == t.newest { // e.next may be written concurrently
			break
		}
	}
}

// keyRecordPrefix is the name of the header's record. The record of a key has the key's number appended, in big endian.
var keyRecordPrefix = []byte("idempotency")

// appendRecords appends the on-disk records that have changed since markCommitted.
func (t *keyTable) appendRecords(records []statemachine.Record) []statemachine.Record {
	name := func(number uint64) []byte { return binary.BigEndian.AppendUint64(bytes.Clone(keyRecordPrefix), number) }
	if t.first != t.committedFirst {
		records = append(records, statemachine.Record{Key: keyRecordPrefix, Value: t.appendHeader(nil)})
	}
	for removed := t.committedFirst; removed < min(t.first, t.committedEnd); removed++ {
		records = append(records, statemachine.Record{Key: name(removed)})
	}
	for e := t.uncommitted; e != nil; e = e.next {
		records = append(records, statemachine.Record{Key: name(e.number), Value: e.appendTo(nil)})
	}
	return records
}

func (t *keyTable) markCommitted() {
	t.committedFirst, t.committedEnd, t.uncommitted = t.first, t.end(), nil
}

// readRecords loads the table from its on-disk records, which may be in any order.
func (t *keyTable) readRecords(records []statemachine.Record) error {
	slices.SortFunc(records, func(a, b statemachine.Record) int { return bytes.Compare(a.Key, b.Key) })
	for _, r := range records {
		if err := t.load(r.Value); err != nil {
			return err
		}
	}
	t.markCommitted()
	return nil
}
