package replica

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"

	"github.com/connectraft/connect/internal/engine/idempotency"
)

// A packed entry is the payload of a raft entry that carries commands:
//
//	 0        1                9           13
//	┌────────┬────────────────┬───────────┬────────────────────┐
//	│ format │ time           │ commands  │ command × commands │
//	│  u8    │ i64 ns, unix   │ u32       │                    │
//	└────────┴────────────────┴───────────┴────────────────────┘
//
// The leader sets the time when it proposes the entry. Commands see the maximum time of all entries so far, so
// replicated time never decreases. Each command is encoded as
//
//	┌────────────────────────────┬─────────────────────────────────────────────────┬──────┐
//	│ length << 1 | special      │ only when special is 1:                         │ data │
//	│ uvarint, the length of data│ session uvarint, sequence uvarint, acked uvarint│      │
//	└────────────────────────────┴─────────────────────────────────────────────────┴──────┘
//
// so an ordinary command of less than 64 bytes has one byte of overhead. A special command with session 0 is a system
// command. Integers are little endian. Format 2 is the only one so far. An entry has no checksum of its own; the
// log's checksums protect it. An entry without data is raft's own (a new leader's first).
const (
	entryFormat     = 2
	entryHeaderSize = 1 + 8 + 4
	special         = 1
)

var errEntry = errors.New("replica: malformed entry")

// Command is a write request, as stored in entries and forwarded between nodes.
type Command struct {
	// Session is the ID of the command's client session, or 0 if it has no session.
	Session uint64
	// Sequence is the command's sequence number within its session. Acked is the sequence number up to which the client
	// has received all responses.
	Sequence, Acked uint64
	// System marks an internal command, which changes the session table or the group catalog instead of the user's
	// state machine. A system command has no session.
	System bool
	// Key is the idempotency key, or nil. A command with a key has no session and is not a system command.
	Key *idempotency.Key
	// Envelope is nil unless the leader has added one; see Preparer.
	Envelope *Envelope
	Data     []byte
}

// Size is the number of bytes that AppendCommand adds for c.
func (c Command) Size() int {
	if c.Envelope != nil {
		return systemCommandSize(c.envelopeDataSize())
	}
	if c.Key != nil {
		return systemCommandSize(keyHeaderSize + len(c.Data))
	}
	size := uvarintSize(uint64(len(c.Data))<<1) + len(c.Data)
	if c.Session != 0 || c.System {
		size += uvarintSize(c.Session) + uvarintSize(c.Sequence) + uvarintSize(c.Acked)
	}
	return size
}

// systemCommandSize returns the encoded size of a system command with n bytes of data.
func systemCommandSize(n int) int {
	return uvarintSize(uint64(n)<<1) + 3 + n // session, sequence and acked take one byte each
}

// appendSystemHeader starts a system command with n bytes of data, the first of which is its type.
func appendSystemHeader(dst []byte, commandType byte, n int) []byte {
	return append(binary.AppendUvarint(dst, uint64(n)<<1|special), 0, 0, 0, commandType) // session, sequence, acked, type
}

func uvarintSize(v uint64) int { return (bits.Len64(v|1) + 6) / 7 }

// AppendCommand appends the encoding of c to dst.
func AppendCommand(dst []byte, c Command) []byte {
	if c.Envelope != nil {
		return appendEnvelope(dst, c)
	}
	if c.Key != nil {
		return appendKeyed(dst, c)
	}
	head := uint64(len(c.Data)) << 1
	if c.Session == 0 && !c.System {
		return append(binary.AppendUvarint(dst, head), c.Data...)
	}
	dst = binary.AppendUvarint(dst, head|special)
	dst = binary.AppendUvarint(dst, c.Session)
	dst = binary.AppendUvarint(dst, c.Sequence)
	dst = binary.AppendUvarint(dst, c.Acked)
	return append(dst, c.Data...)
}

// ParseCommand reads the command at the beginning of src and returns what follows it. The command's
// data aliases src.
func ParseCommand(src []byte) (c Command, rest []byte, err error) { return parseCommand(src, true) }

func parseCommand(src []byte, allowsEnvelope bool) (c Command, rest []byte, err error) {
	if len(src) > 0 && src[0] < 0x80 && src[0]&special == 0 { // fast path: a short, ordinary command
		if n := int(src[0]>>1) + 1; n <= len(src) {
			return Command{Data: src[1:n:n]}, src[n:], nil
		}
	}
	head, size := binary.Uvarint(src)
	if size <= 0 {
		return Command{}, nil, errCommand
	}
	rest = src[size:]
	if head&special != 0 {
		if rest, err = c.parseSpecial(rest); err != nil {
			return Command{}, nil, err
		}
	}
	n := head >> 1
	if uint64(len(rest)) < n {
		return Command{}, nil, errCommand
	}
	c.Data = rest[:n:n]
	switch {
	case !c.System || n == 0:
	case c.Data[0] == SystemKeyedWrite:
		c, err = parseKeyed(c.Data)
	case isEnvelope(c.Data[0]) && allowsEnvelope:
		c, err = parseEnvelope(c.Data)
	}
	return c, rest[n:], err
}

var errCommand = fmt.Errorf("%w: truncated command", errEntry)

func (c *Command) parseSpecial(src []byte) (rest []byte, err error) {
	for _, field := range [...]*uint64{&c.Session, &c.Sequence, &c.Acked} {
		v, size := binary.Uvarint(src)
		if size <= 0 {
			return nil, errCommand
		}
		*field, src = v, src[size:]
	}
	c.System = c.Session == 0
	return src, nil
}

// Scratch is the buffer in which entries are encoded. Raft copies proposed entries, so all replicas on one
// goroutine can reuse the same buffer.
type Scratch struct {
	buf   []byte
	entry int // where the entry under construction begins
	most  int // a decaying maximum of the sizes of recent proposals
}

// scratchBytes is the capacity that a Scratch always retains between proposals.
const scratchBytes = 4 << 20

// reset empties the buffer, and frees it if it is much larger than recent proposals need.
func (s *Scratch) reset() {
	s.most = max(len(s.buf), s.most-s.most/8)
	if cap(s.buf) > max(scratchBytes, 4*s.most) {
		s.buf = nil
	}
	s.buf = s.buf[:0]
}

// startEntry writes the header of the next entry.
func (s *Scratch) startEntry(clock int64) {
	s.entry = len(s.buf)
	s.buf = append(s.buf, entryFormat)
	s.buf = binary.LittleEndian.AppendUint64(s.buf, uint64(clock))
	s.buf = binary.LittleEndian.AppendUint32(s.buf, 0) // finish fills in the number of commands
}

func (s *Scratch) add(c Command) { s.buf = AppendCommand(s.buf, c) }

// finish returns the payload, which is valid until reset.
func (s *Scratch) finish(commands int) []byte {
	payload := s.buf[s.entry:len(s.buf):len(s.buf)]
	binary.LittleEndian.PutUint32(payload[entryHeaderSize-4:], uint32(commands))
	return payload
}

// Unpacked iterates over the commands of a packed entry.
type Unpacked struct {
	Clock    int64 // the time that the leader has given the entry, ns since 1970
	Commands int   // how many commands the entry carries
	rest     []byte
}

// Unpack reads the header of a packed entry.
func Unpack(data []byte) (Unpacked, error) {
	if len(data) < entryHeaderSize {
		return Unpacked{}, fmt.Errorf("%w: %d bytes, want at least %d", errEntry, len(data),
			entryHeaderSize)
	}
	if data[0] != entryFormat {
		return Unpacked{}, fmt.Errorf("%w: format %d, this version reads format %d: "+
			"written by a different version of Connect", errEntry, data[0], entryFormat)
	}
	return Unpacked{
		Clock:    int64(binary.LittleEndian.Uint64(data[1:])),
		Commands: int(binary.LittleEndian.Uint32(data[9:])),
		rest:     data[entryHeaderSize:],
	}, nil
}

// Next returns the next command; its data aliases the entry. Call it Commands times.
func (u *Unpacked) Next() (c Command, err error) {
	c, u.rest, err = ParseCommand(u.rest)
	return c, err
}
