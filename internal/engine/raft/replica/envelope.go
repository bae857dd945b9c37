package replica

import (
	"encoding/binary"
	"math"

	"github.com/connectraft/connect/internal/engine/idempotency"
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
	// Responses is the number of keys with responses beyond which old ones lose their response. It is
	// enforced before Keys. A value other than Unlimited requires format level 14.
	Responses uint32
}

// Unlimited disables a field of Retention.
const Unlimited = math.MaxUint32

// KeepAll is the Retention without any limit.
var KeepAll = Retention{Sessions: Unlimited, Keys: Unlimited, RecentKeys: Unlimited, Responses: Unlimited}

// A command with an Envelope is encoded as a system command. The data of that system command is:
//
//	u8 systemEnvelope │ u64 User │ u64 Victim │ u32 KeepSessions │ u8 MayExceed │ the command │ Key.Canonical, if it has a key
//
// With a Retention, the type is systemRetention, and its first three fields precede the command, as a u32 each.
// If it limits Responses, the type is systemResponses, and that field follows as a fourth.
const (
	systemEnvelope     = 7
	systemRetention    = 9
	systemResponses    = 10
	envelopeHeaderSize = 1 + 8 + 8 + 4 + 1
	retentionSize      = 3 * 4
)

func isEnvelope(kind byte) bool {
	return kind == systemEnvelope || kind == systemRetention || kind == systemResponses
}

// kind returns the type of the system command, and the size of its Retention.
func (e *Envelope) kind() (kind byte, size int) {
	switch {
	case e.Retention == nil:
		return systemEnvelope, 0
	case e.Retention.Responses == Unlimited:
		return systemRetention, retentionSize
	}
	return systemResponses, retentionSize + 4
}

// Preparer is a Proposal that the leader completes before it proposes a system command, a session command or a keyed write.
type Preparer interface {
	// Prepare returns the command to propose. The leader calls it only after it has applied all entries of earlier terms.
	Prepare(Command) Command
}

// envelopeDataSize returns the size of the data of the system command.
func (c Command) envelopeDataSize() int {
	_, size := c.Envelope.kind()
	size += envelopeHeaderSize
	if c.Key != nil {
		size += len(c.Key.Canonical)
	}
	c.Envelope = nil
	return size + c.Size()
}

// appendEnvelope implements AppendCommand for a command with an Envelope.
func appendEnvelope(dst []byte, c Command) []byte {
	e, mayExceed := c.Envelope, byte(0)
	kind, _ := e.kind()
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
	if kind == systemResponses {
		dst = binary.LittleEndian.AppendUint32(dst, e.Retention.Responses)
	}
	c.Envelope = nil
	dst = AppendCommand(dst, c)
	if c.Key != nil {
		dst = append(dst, c.Key.Canonical[:]...)
	}
	return dst
}

// parseEnvelope decodes the data of a system command for which isEnvelope is true. Envelopes cannot be nested.
func parseEnvelope(data []byte) (Command, error) {
	d := codec.NewReader(data[1:])
	e := &Envelope{User: idempotency.User(d.U64()), Victim: idempotency.User(d.U64()), KeepSessions: d.U32(), MayExceed: d.U8() == 1}
	if data[0] != systemEnvelope {
		e.Retention = &Retention{Sessions: d.U32(), Keys: d.U32(), RecentKeys: d.U32(), Responses: Unlimited}
	}
	if data[0] == systemResponses {
		e.Retention.Responses = d.U32()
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
