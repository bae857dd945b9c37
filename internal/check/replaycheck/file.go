package replaycheck

import (
	"cmp"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
	"slices"

	"github.com/connectraft/connect/internal/system/codec"
)

// The file is a sequence of frames. Fixed-size integers are little endian.
//
//	frame:    uvarint length │ payload │ u32 CRC-32 of the payload
//	payload:  u8 format = 1 │ uvarint group │ u64 binary │ entry…
//	entry:    uvarint index │ u32 fingerprint │ uvarint length │ bitmap of failed writes
//
// binary is the programID of a binary that has completed the group's replay, or 0. An entry replaces earlier ones with the same index.
// An entry with index 0 holds entry.responses of the next one in place of a fingerprint, and its entry.withoutWording in place of the
// bitmap, which release 0.14 leaves empty and ignores. An entry with checkpointIndex holds a checkpoint in place of the bitmap. No log
// has these indexes.
const (
	fileName   = "outcomes"
	fileFormat = 1

	checkpointIndex = math.MaxUint64
)

// binariesMax limits the number of binary IDs stored per group.
const binariesMax = 16

var errMalformed = errors.New("the file is corrupt or has an unsupported format")

// record holds the recorded outcomes of one group.
type record struct {
	// entries is sorted by index, and may have gaps.
	entries []entry
	// binaries lists the binaries that have completed the replay, the most recent one last.
	binaries []uint64
	// inherited is the index of the last entry that the file has from before the most recent binary.
	inherited uint64
	// checkpoint is the latest encoded checkpoint, or "".
	checkpoint string
}

// previousBinary returns the binary that has most recently completed the replay, or 0.
func (r *record) previousBinary() uint64 {
	if len(r.binaries) == 0 {
		return 0
	}
	return r.binaries[len(r.binaries)-1]
}

// lastIndex returns the index of the last entry, or 0.
func (r *record) lastIndex() uint64 {
	if len(r.entries) == 0 {
		return 0
	}
	return r.entries[len(r.entries)-1].index
}

// entry holds the outcomes of the writes in one log entry.
type entry struct {
	index       uint64
	fingerprint uint32
	// responses has a checksum of the response types in its upper half, and of the responses in its lower half. It is 0 if unknown.
	responses uint32
	// withoutWording is a checksum of the responses that a reworded string does not change. It is 0 if unknown.
	withoutWording uint16
	// failed is a bitmap without trailing zero bytes. Bit n is set if write n returned an error.
	failed string
}

func (e *entry) hasFailed(n int) bool { return n/8 < len(e.failed) && e.failed[n/8]&(1<<(n%8)) != 0 }

func appendEntry(dst []byte, e entry) []byte {
	if e.responses != 0 {
		dst = binary.LittleEndian.AppendUint32(append(dst, 0), e.responses)
		dst = binary.LittleEndian.AppendUint16(append(dst, 2), e.withoutWording)
	}
	dst = binary.LittleEndian.AppendUint32(binary.AppendUvarint(dst, e.index), e.fingerprint)
	return append(binary.AppendUvarint(dst, uint64(len(e.failed))), e.failed...)
}

func readEntry(frame *codec.Reader) entry {
	e := entry{index: frame.Uvarint(), fingerprint: frame.U32(), failed: frame.String()}
	if e.index != 0 {
		return e
	}

	next := entry{index: frame.Uvarint(), fingerprint: frame.U32(), failed: frame.String(), responses: e.fingerprint}
	if len(e.failed) == 2 {
		next.withoutWording = binary.LittleEndian.Uint16([]byte(e.failed))
	}
	return next
}

func appendFrame(dst []byte, group, binaryID uint64, entries []byte) []byte {
	payload := binary.LittleEndian.AppendUint64(binary.AppendUvarint([]byte{fileFormat}, group), binaryID)
	payload = append(payload, entries...)
	dst = append(binary.AppendUvarint(dst, uint64(len(payload))), payload...)
	return binary.LittleEndian.AppendUint32(dst, crc32.ChecksumIEEE(payload))
}

// decode returns the records by group, omitting the groups and entries that are not in logs. It rejects the whole file if one frame is
// invalid, because that frame may have replaced earlier entries.
func decode(content []byte, logs map[uint64]Range) (map[uint64]record, error) {
	records := map[uint64]record{}
	for file := codec.NewReader(content); !file.Done(); {
		payload, checksum := file.Bytes(), file.U32()
		frame := codec.NewReader(payload)
		format, group, binaryID := frame.U8(), frame.Uvarint(), frame.U64()
		if file.Failed() || checksum != crc32.ChecksumIEEE(payload) || format != fileFormat {
			return nil, errMalformed
		}
		log, exists := logs[group]
		if !exists {
			continue
		}
		r := records[group]
		if binaryID != 0 && binaryID != r.previousBinary() {
			if len(r.binaries) > 0 {
				r.inherited = r.lastIndex()
			}
			others := slices.DeleteFunc(r.binaries, func(id uint64) bool { return id == binaryID })
			r.binaries = append(others[max(0, len(others)+1-binariesMax):], binaryID)
		}
		for len(frame.Rest()) > 0 {
			if e := readEntry(&frame); e.index == checkpointIndex {
				r.checkpoint = e.failed
			} else if log.First <= e.index && e.index <= log.Last {
				r.entries = append(r.entries, e)
			}
		}
		if frame.Failed() {
			return nil, errMalformed
		}
		records[group] = r
	}
	for group, r := range records {
		r.entries = latestByIndex(r.entries)
		records[group] = r
	}
	return records, nil
}

// latestByIndex sorts entries in place, and keeps only the last one for each index.
func latestByIndex(entries []entry) []entry {
	slices.SortStableFunc(entries, func(a, b entry) int { return cmp.Compare(a.index, b.index) })
	slices.Reverse(entries) // CompactFunc keeps the first of equal entries
	entries = slices.CompactFunc(entries, func(a, b entry) bool { return a.index == b.index })
	slices.Reverse(entries)
	return entries
}

// encode returns the content of a file with the records. While their entries need more than limit bytes, it removes the older half of
// each group's entries from records.
func encode(records map[uint64]record, limit int) []byte {
	for {
		var content []byte
		size := 0
		for group, r := range records {
			var entries []byte
			for _, e := range r.entries {
				entries = appendEntry(entries, e)
			}
			size += len(entries)
			content = appendFrame(content, group, 0, appendEntry(entries, entry{index: checkpointIndex, failed: r.checkpoint}))
			for _, id := range r.binaries {
				content = appendFrame(content, group, id, nil)
			}
		}
		if size <= limit {
			return content
		}
		for group, r := range records {
			r.entries = r.entries[(len(r.entries)+1)/2:]
			records[group] = r
		}
	}
}
