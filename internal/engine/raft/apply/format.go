package apply

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/engine/rollout"
	"github.com/connectraft/connect/internal/system/codec"
)

// Format returns the recorded format level, or 0 below rollout.Format06.
func (s *State) Format() rollout.Format { return s.format }

// ActivateFormat returns the system command that raises the group's format level to f, which must be at least rollout.Format06.
// The level never decreases, so duplicates are harmless.
func ActivateFormat(f rollout.Format) []byte { return appendFormat([]byte{systemFormat}, f) }

// OnlyActivatesFormat reports whether an entry does nothing but activate rollout.Format14 or a
// higher level. Such an entry does not start the replicated time of a new group, which can therefore
// still get shards.
func OnlyActivatesFormat(entry replica.Unpacked) bool {
	c, err := entry.Next()
	if err != nil || !c.System || entry.Commands != 1 {
		return false
	}

	if bytes.HasPrefix(c.Data, []byte{systemFormat15}) {
		return true
	}
	encoded, isActivation := bytes.CutPrefix(c.Data, []byte{systemFormat})
	level, _ := binary.Uvarint(encoded)
	return isActivation && level >= uint64(rollout.Format14)
}

// UseNewestFormat raises the level of an imported state, which has no log that must replay as before.
func (s *State) UseNewestFormat() { s.useFormat(rollout.NewestFormat) }

// useFormat raises the recorded format level to f, which must be at least rollout.Format06.
func (s *State) useFormat(f rollout.Format) {
	s.format = max(s.format, f)
	s.sessions.evictsIdleFirst = true
	s.setMachineFormat(s.format)
}

func (s *State) setMachineFormat(f rollout.Format) {
	if m := contract.As[contract.Leveled](s.machine); m != nil {
		m.SetFormat(int(f))
	}
}

func appendFormat(dst []byte, f rollout.Format) []byte { return binary.AppendUvarint(dst, uint64(f)) }

// readFormat calls useFormat with the level from a command, a snapshot or an on-disk record.
func (s *State) readFormat(src []byte) error {
	d := codec.NewReader(src)
	level := d.Uvarint()
	if !d.Done() || level < uint64(rollout.Format06) {
		return fmt.Errorf("%w: format level", ErrMalformed)
	}
	if level > uint64(rollout.NewestFormat) {
		return fmt.Errorf("%w: format level %d: written by a different version of Connect", ErrOtherVersion, level)
	}
	s.useFormat(rollout.Format(level))
	return nil
}
