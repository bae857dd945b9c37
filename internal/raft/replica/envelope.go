package replica

import (
	"encoding/binary"

	"github.com/connectraft/connect/internal/raft/idempotency"
	"github.com/connectraft/connect/internal/system/codec"
)

// Envelope holds what the leader adds to a command that uses the session table or the key table: who sent the command, and what
// all replicas must evict from that table. Releases up to 0.4 cannot apply a command that has an Envelope.
type Envelope struct {
	User idempotency.User
	// Victim is the user whose keys or sessions are evicted. For a keyed write, Key.KeepFrom refers to the keys of this user.
	Victim idempotency.User
	// KeepSessions is the number of sessions that Victim keeps. If it is 0, no session is evicted.
	KeepSessions uint32
	// MayExceed is set if a keyed write is applied even though Victim's keys are too recent to be evicted.
	MayExceed bool
}

// A command with an Envelope is encoded as a system command. The data of that system command is:
//
//	u8 systemEnvelope │ u64 User │ u64 Victim │ u32 KeepSessions │ u8 MayExceed │ the command │ Key.Canonical, if it has a key
const (
	systemEnvelope     = 7
	envelopeHeaderSize = 1 + 8 + 8 + 4 + 1
)

// Preparer is a Proposal that the leader completes before it proposes a system command, a session command or a keyed write.
type Preparer interface {
	// Prepare returns the command to propose. The leader calls it only after it has applied all entries of earlier terms.
	Prepare(Command) Command
}

// envelopeDataSize returns the size of the data of the system command.
func (c Command) envelopeDataSize() int {
	c.Envelope = nil
	if c.Key != nil {
		return envelopeHeaderSize + c.Size() + len(c.Key.Canonical)
	}
	return envelopeHeaderSize + c.Size()
}

// appendEnvelope implements AppendCommand for a command with an Envelope.
func appendEnvelope(dst []byte, c Command) []byte {
	e, mayExceed := c.Envelope, byte(0)
	if e.MayExceed {
		mayExceed = 1
	}
	dst = appendSystemHeader(dst, systemEnvelope, c.envelopeDataSize())
	dst = binary.LittleEndian.AppendUint64(dst, uint64(e.User))
	dst = binary.LittleEndian.AppendUint64(dst, uint64(e.Victim))
	dst = append(binary.LittleEndian.AppendUint32(dst, e.KeepSessions), mayExceed)
	c.Envelope = nil
	dst = AppendCommand(dst, c)
	if c.Key != nil {
		dst = append(dst, c.Key.Canonical[:]...)
	}
	return dst
}

// parseEnvelope decodes the data of a system command of type systemEnvelope. Envelopes cannot be nested.
func parseEnvelope(data []byte) (Command, error) {
	d := codec.NewReader(data[1:])
	e := &Envelope{User: idempotency.User(d.U64()), Victim: idempotency.User(d.U64()), KeepSessions: d.U32(), MayExceed: d.U8() == 1}
	c, canonical, err := parseCommand(d.Rest(), false)
	if err != nil {
		return Command{}, err
	}
	if c.Key != nil {
		if len(canonical) != len(c.Key.Canonical) {
			return Command{}, errCommand
		}
		c.Key.Canonical = [16]byte(canonical)
	}
	c.Envelope = e
	return c, nil
}
