package apply

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"github.com/connectraft/connect/internal/engine/applyerror"
	"github.com/connectraft/connect/internal/engine/contract"
)

const (
	snapshotFormat = 1
	// taggedFormat adds tagged blocks. It is written only if the state needs one.
	taggedFormat = 2
	// blockBytesMax exceeds the size of any valid block. The largest block is a full session, which can hold up to two
	// responses beyond its byte limit.
	blockBytesMax = 1 << 30
	// UnreadBytesMax is how much of a snapshot a correct state machine may leave unread, such as a final newline or padding.
	UnreadBytesMax = 512
)

// Snapshot writes the replicated state to w: a preamble with the membership, catalog and sessions, followed by any
// tagged blocks and the user's state machine. The caller stores the Position separately, in the snapshot's manifest.
func (s *State) Snapshot(w io.Writer) error {
	return s.withPreamble(contract.LiveView(s.machine.Snapshot)).Write(w)
}

// Capture is [contract.Capture] for the replicated state. The view has the format of Snapshot.
func (s *State) Capture(reserve contract.Reserve) contract.View {
	return s.withPreamble(contract.Capture(s.machine, reserve))
}

// withPreamble adds the rest of the current state to a view of the state machine.
func (s *State) withPreamble(view contract.View) contract.View {
	writePreamble, writeMachine := s.writePreamble, view.Write
	if view.Kind != contract.Live {
		writePreamble = s.startPreamble(nil)
	}

	view.Write = func(w io.Writer) error {
		if err := writePreamble(w); err != nil {
			return err
		}
		return applyerror.Printable(writeMachine(w))
	}
	return view
}

// writePreamble writes everything that precedes the state machine's data.
func (s *State) writePreamble(w io.Writer) error { return s.startPreamble(w)(w) }

// startPreamble encodes the preamble up to the idempotency keys, into w or, if that is nil, into
// memory. finish writes all that remains, and may run concurrently with ApplyEntry.
func (s *State) startPreamble(w io.Writer) (finish func(io.Writer) error) {
	tagged, keys := s.taggedBlocks(), s.keys.freeze()
	hasTagged := len(tagged)+len(keys) > 0
	format := byte(snapshotFormat)
	if hasTagged {
		format = taggedFormat
	}

	b := s.writeHead(w, format)
	b.add(func(dst []byte) []byte { return s.sessions.appendHead(dst, uint64(len(s.sessions.byID))) })
	for session := s.sessions.oldest; session != nil; session = session.newer {
		b.add(session.appendTo)
	}
	for _, block := range tagged {
		b.add(func(dst []byte) []byte { return append(dst, block...) })
	}

	return func(w io.Writer) error {
		b.w = w
		slices.SortFunc(keys, func(a, b keyList) int { return cmp.Compare(a.user, b.user) })
		for _, list := range keys {
			list.writeBlocks(b)
		}
		if hasTagged {
			b.add(func(dst []byte) []byte { return dst }) // an empty block ends the tagged blocks
		}
		if err := b.flush(); err != nil {
			return fmt.Errorf("apply: write snapshot: %w", err)
		}
		return nil
	}
}

// writeHead starts a snapshot with the format, the membership and the catalog.
func (s *State) writeHead(w io.Writer, format byte) *blockWriter {
	b := &blockWriter{w: w, buf: []byte{format}}
	b.add(s.membership.appendTo)
	b.add(s.catalog.appendTo)
	return b
}

// blockWriter buffers and writes length-prefixed blocks. After the first error it writes nothing more.
type blockWriter struct {
	w   io.Writer // while it is nil, the blocks stay in buf
	buf []byte
	err error
}

const blockBufferBytes = 64 << 10

// add writes one block, whose contents appendTo appends to the buffer.
func (b *blockWriter) add(appendTo func([]byte) []byte) {
	at := len(b.buf)
	b.buf = appendTo(append(b.buf, 0, 0, 0, 0))
	n := len(b.buf) - at - 4
	if n > blockBytesMax && b.err == nil {
		b.err = fmt.Errorf("snapshot block too large (%d bytes)", n)
	}
	binary.LittleEndian.PutUint32(b.buf[at:], uint32(n))
	if len(b.buf) >= blockBufferBytes && b.w != nil {
		_ = b.flush() // the final flush returns the error
	}
}

func (b *blockWriter) flush() error {
	if b.err == nil {
		_, b.err = b.w.Write(b.buf)
	}
	b.buf = b.buf[:0]
	return b.err
}

// Restore replaces the state with a snapshot taken at the given position. It reads the entire preamble before it
// modifies the state machine.
func (s *State) Restore(at Position, r io.Reader) error {
	restored := s.emptyAt(at)
	if err := restored.readPreamble(r); err != nil {
		return fmt.Errorf("%w %d: %w", ErrPreamble, at.Index, err)
	}
	if err := s.machine.Restore(r); err != nil {
		return applyerror.Printable(err)
	}
	*s = *restored
	return nil
}

// readPreamble reads everything before the state machine's data, and checks the service version.
func (s *State) readPreamble(r io.Reader) error {
	format, err := s.readHead(r)
	if err != nil {
		return err
	}
	if err := s.readSessions(r); err != nil {
		return err
	}
	if format == taggedFormat {
		if err := s.readTagged(r); err != nil {
			return err
		}
	}
	return s.checkVersion()
}

// readHead reads the format, the membership and the catalog.
func (s *State) readHead(r io.Reader) (format byte, err error) {
	var first [1]byte
	if _, err := io.ReadFull(r, first[:]); err != nil {
		return 0, err
	}
	format = first[0]
	if format != snapshotFormat && format != taggedFormat {
		return 0, otherFormat("snapshot", format, taggedFormat)
	}
	block, err := readBlock(r)
	if err != nil {
		return 0, err
	}
	if s.membership, err = parseMembership(block, s.at.Members); err != nil {
		return 0, err
	}
	if block, err = readBlock(r); err != nil {
		return 0, err
	}
	return format, s.catalog.parse(block)
}

// readSessionsHead reads the session table header and returns the number of sessions that follow.
func (s *State) readSessionsHead(r io.Reader) (count uint64, err error) {
	block, err := readBlock(r)
	if err != nil {
		return 0, err
	}
	return s.sessions.parseHead(block)
}

func (s *State) readSessions(r io.Reader) error {
	count, err := s.readSessionsHead(r)
	if err != nil {
		return err
	}
	for range count {
		block, err := readBlock(r)
		if err != nil {
			return err
		}
		session, err := parseSession(block)
		if err != nil {
			return err
		}
		s.sessions.add(session)
	}
	return nil
}

// readBlock reads one block. It grows the buffer as data arrives, so a corrupt length cannot cause a huge allocation.
func readBlock(r io.Reader) ([]byte, error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	n := int64(binary.LittleEndian.Uint32(head[:]))
	if n > blockBytesMax {
		return nil, fmt.Errorf("%w: snapshot block too large (%d bytes)", ErrMalformed, n)
	}
	block, err := io.ReadAll(io.LimitReader(r, n))
	if err == nil && int64(len(block)) < n {
		err = io.ErrUnexpectedEOF
	}
	return block, err
}
