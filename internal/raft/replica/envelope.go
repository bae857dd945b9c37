package replica

import (
	"encoding/binary"
	"math"

	"github.com/connectraft/connect/internal/raft/idempotency"
	"github.com/connectraft/connect/internal/system/codec"
)

// Envelope holds what the leader adds to a command that uses the session table or the key table: who sent the command, and what
// all replicas must evict from that table.
type Envelope struct {
	User idempotency.User
	// Victim is the user whose keys or sessions are evicted. For a keyed write, Key.KeepFrom refers to the keys of this user.
	Victim idempotency.User
	// KeepSessions is the number of sessions that Victim keeps. If it is 0, no session is evicted.
	KeepSessions uint32
	// MayExceed is set if a keyed write is applied even though recent keys fill the table.
	MayExceed bool
	// Retention, if set, replaces Key.KeepFrom. It raises the group to format level 6.
	Retention *Retention
}

// Retention limits the tables across all users. It has counts because, unlike sizes, they are equal on all replicas.
type Retention struct {
	// Sessions is the number of sessions beyond which idle ones are evicted. Victim loses sessions only if that is not enough.
	Sessions uint32
	// Keys is the number of keys beyond which old ones are evicted.
	Keys uint32
	// RecentKeys is the number of recent keys beyond which a keyed write is rejected, unless MayExceed is set.
	RecentKeys uint32
}

// Unlimited disables a field of Retention.
const Unlimited = math.MaxUint32

// A command with an Envelope is encoded as a system command. The data of that system command is:
//
//	u8 systemEnvelope │ u64 User │ u64 Victim │ u32 KeepSessions │ u8 MayExceed │ the command │ Key.Canonical, if it has a key
//
// With a Retention, the type is systemRetention, and its three fields precede the command, as a u32 each.
const (
	systemEnvelope     = 7
	systemRetention    = 9
	envelopeHeaderSize = 1 + 8 + 8 + 4 + 1
	retentionSize      = 3 * 4
)

func isEnvelope(kind byte) bool { return kind == systemEnvelope || kind == systemRetention }

// Preparer is a Proposal that the leader completes before it proposes a system command, a session command or a keyed write.
type Preparer interface {
	// Prepare returns the command to propose. The leader calls it only after it has applied all entries of earlier terms.
	Prepare(Command) Command
}

// envelopeDataSize returns the size of the data of the system command.
func (c Command) envelopeDataSize() int {
	size := envelopeHeaderSize
	if c.Envelope.Retention != nil {
		size += retentionSize
	}
	if c.Key != nil {
		size += len(c.Key.Canonical)
	}
	c.Envelope = nil
	return size + c.Size()
}

// appendEnvelope implements AppendCommand for a command with an Envelope.
func appendEnvelope(dst []byte, c Command) []byte {
	e, kind, mayExceed := c.Envelope, byte(systemEnvelope), byte(0)
	if e.Retention != nil {
		kind = systemRetention
	}
	if e.MayExceed {
		mayExceed = 1
	}
	dst = appendSystemHeader(dst, kind, c.envelopeDataSize())
	dst = binary.LittleEndian.AppendUint64(dst, uint64(e.User))
	dst = binary.LittleEndian.AppendUint64(dst, uint64(e.Victim))
	dst = append(binary.LittleEndian.AppendUint32(dst, e.KeepSessions), mayExceed)
	if r := e.Retention; r != nil {
		for _, count := range [...]uint32{r.Sessions, r.Keys, r.RecentKeys} {
			dst = binary.LittleEndian.AppendUint32(dst, count)
		}
	}
	c.Envelope = nil
	dst = AppendCommand(dst, c)
	if c.Key != nil {
		dst = append(dst, c.Key.Canonical[:]...)
	}
	return dst
}

// parseEnvelope decodes the data of a system command of type systemEnvelope or systemRetention. Envelopes cannot be nested.
func parseEnvelope(data []byte) (Command, error) {
	d := codec.NewReader(data[1:])
	e := &Envelope{User: idempotency.User(d.U64()), Victim: idempotency.User(d.U64()), KeepSessions: d.U32(), MayExceed: d.U8() == 1}
	if data[0] == systemRetention {
		e.Retention = &Retention{Sessions: d.U32(), Keys: d.U32(), RecentKeys: d.U32()}
	}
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
