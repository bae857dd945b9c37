package backup

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"hash"
	"hash/crc32"
	"io"
	"time"
)

const (
	magic   = "CNCTBKUP"
	version = 1

	frameHeadBytes = 5
	crcBytes       = 4
	dataBytes      = 256 << 10 // of a frame
	textBytesMax   = 64 << 10  // of a frame that is no data
)

const (
	kindHeader byte = 1 + iota
	kindGroup
	kindData
	kindAlive
	kindFailure
	kindEnd
)

// Header says where and when a backup was taken.
type Header struct {
	Cluster    string    `json:"cluster"`
	Generation string    `json:"generation,omitempty"` // of the cluster
	Member     uint64    `json:"member"`               // that it was taken from
	Taken      time.Time `json:"taken"`                // when it was begun, by the clock that this member trusts
	Program    string    `json:"program,omitempty"`
	// UUID is that of the cluster. It is empty if it is derived from Cluster and Generation.
	UUID string `json:"uuid,omitempty"`
	// Incarnations tells the data directories of the members apart, by member; see [History].
	Incarnations map[uint64]uint64 `json:"incarnations,omitempty"`
	// Applied is the index up to which that member had applied the log of the first group when the backup was begun.
	Applied uint64 `json:"applied,omitempty"`
	// MembersChanged is the index in that log of the last change of the members. It is 0 until a replica has been removed.
	MembersChanged uint64 `json:"members_changed,omitempty"`
	// Lags says that the member could not catch up with the leaders in time. The entries that it sends are committed, but
	// writes that were acknowledged before Taken may be missing.
	Lags bool `json:"lags,omitempty"`
	// Only says that the caller has asked for some groups only, so the absence of a group does not mean that it has no news.
	Only bool `json:"only,omitempty"`
	// Follows is set only in the file [CheckedName]: the number of the last file of the directory at that time.
	Follows uint64 `json:"follows,omitempty"`
	// Shards is the number of shards, or 0 if the cluster is not sharded.
	Shards int `json:"shards,omitempty"`
	// IsRecovered marks the output of connect recover, in which parts of a group's log can follow its state.
	IsRecovered bool `json:"recovered,omitempty"`
}

// Position identifies an entry in the log of a group.
type Position struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
}

// Group says what the data of a group is.
type Group struct {
	ID uint64 `json:"group"`
	// After is the entry before the first one, if the data is a part of the log. It is zero for a whole state.
	After Position `json:"after,omitzero"`
	// Position is the last entry that the data covers. It is zero if the sender no longer has the requested log.
	Position
	// Clock is the replicated time of a whole state, in nanoseconds since 1970.
	Clock int64 `json:"clock,omitempty"`
	// Machine and Version are what the snapshot says about the state machine.
	Machine string `json:"machine,omitempty"`
	Version uint32 `json:"version,omitempty"`
	// IsInitial marks the state of a newly bootstrapped group, which has no data. Only connect recover writes it.
	IsInitial bool `json:"initial,omitempty"`
}

// IsLog reports whether the data is a part of the log, and not a whole state.
func (g *Group) IsLog() bool { return g.After.Index != 0 }

// IsLost reports whether there is no data, because the sender no longer has the log that follows the receiver's backup.
func (g *Group) IsLost() bool { return g.Index == 0 }

// Writer writes a backup. One goroutine uses it. After an error, every later call returns that error.
type Writer struct {
	w     io.Writer
	crc   uint32
	hash  hash.Hash
	frame []byte // the pending data frame, including its head
	text  []byte // buffer for other frames
	err   error
}

// NewWriter begins a backup.
func NewWriter(w io.Writer, h Header) (*Writer, error) {
	b := &Writer{w: w, hash: sha256.New(), frame: make([]byte, frameHeadBytes, frameHeadBytes+dataBytes+crcBytes)}
	head := binary.BigEndian.AppendUint32([]byte(magic), version)
	b.crc = checksum(0, head)
	if err := b.write(head); err != nil {
		return nil, err
	}
	return b, b.putJSON(kindHeader, h)
}

// Begin begins a group. What is written after it is its data.
func (b *Writer) Begin(g Group) error {
	if err := b.flush(); err != nil {
		return err
	}
	return b.putJSON(kindGroup, g)
}

// Copy begins a group, and copies its data from r.
func (b *Writer) Copy(g Group, r io.Reader) error {
	if err := b.Begin(g); err != nil {
		return err
	}
	_, err := io.Copy(b, r)
	return err
}

// Write implements io.Writer for the state of the group.
func (b *Writer) Write(p []byte) (int, error) {
	written := len(p)
	for len(p) > 0 {
		n := min(len(p), frameHeadBytes+dataBytes-len(b.frame))
		b.frame = append(b.frame, p[:n]...)
		p = p[n:]
		if len(b.frame) == frameHeadBytes+dataBytes {
			if err := b.flush(); err != nil {
				return 0, err
			}
		}
	}
	return written, b.err
}

// Entry writes the next entry of the log of the group.
func (b *Writer) Entry(term uint64, data []byte) error {
	head := binary.AppendUvarint(binary.AppendUvarint(b.text[:0], term), uint64(len(data)))
	b.text = head
	if _, err := b.Write(head); err != nil {
		return err
	}
	_, err := b.Write(data)
	return err
}

// Alive tells the reader that the writer is preparing what comes next.
func (b *Writer) Alive() error {
	if err := b.flush(); err != nil {
		return err
	}
	return b.put(kindAlive, nil)
}

// Fail ends a backup that is not whole, and tells the reader why.
func (b *Writer) Fail(why error) error {
	text := why.Error()
	return b.put(kindFailure, []byte(text[:min(len(text), textBytesMax)]))
}

// Close ends a whole backup.
func (b *Writer) Close() error {
	if err := b.flush(); err != nil {
		return err
	}
	if err := b.put(kindEnd, b.hash.Sum(nil)); err != nil {
		return err
	}
	b.err = errors.New("backup: writer is closed")
	return nil
}

func (b *Writer) putJSON(kind byte, v any) error {
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return b.put(kind, text)
}

// put writes a frame that is no data.
func (b *Writer) put(kind byte, payload []byte) error {
	b.text = append(append(b.text[:0], make([]byte, frameHeadBytes)...), payload...)
	return b.seal(kind, b.text)
}

// flush writes the pending data frame.
func (b *Writer) flush() error {
	if len(b.frame) == frameHeadBytes {
		return b.err
	}
	frame := b.frame
	b.frame = frame[:frameHeadBytes]
	return b.seal(kindData, frame)
}

// seal fills in the head of a frame, appends its checksum and writes it.
func (b *Writer) seal(kind byte, frame []byte) error {
	frame[0] = kind
	binary.BigEndian.PutUint32(frame[1:], uint32(len(frame)-frameHeadBytes))
	b.crc = checksum(b.crc, frame)
	return b.write(binary.BigEndian.AppendUint32(frame, b.crc))
}

func (b *Writer) write(p []byte) error {
	if b.err != nil {
		return b.err
	}
	b.hash.Write(p)
	_, b.err = b.w.Write(p)
	return b.err
}

// checksum extends a CRC-32C with p.
func checksum(crc uint32, p []byte) uint32 {
	return crc32.Update(crc, crc32.MakeTable(crc32.Castagnoli), p)
}
