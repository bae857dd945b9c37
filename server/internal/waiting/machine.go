package waiting

import (
	"encoding/binary"
	"io"
	"time"

	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/wrap"
	"github.com/connectraft/connect/statemachine"
)

// lastChangeQuery is the read that stands for the whole state. No command begins with its byte, so the ports do not admit it.
//
// The answer has two numbers of 8 bytes. The first is the index of the last entry that may have changed the state, or unknownIndex. The
// second counts the restores, so that each of them changes the answer. Nodes may differ in both, so neither enters the answer to a
// command.
const lastChangeQuery = "\xfe"

// unknownIndex says that nothing was applied since a restore.
const unknownIndex = 1<<64 - 1

// Watch wraps a machine of a service of words, so that it answers lastChangeQuery.
func Watch(m statemachine.Machine) statemachine.Machine {
	return &machine{Machine: wrap.Machine{Machine: m}, alarm: m.(alarm)}
}

// alarm is a method of every machine from statemachine.Typed, which package alarms looks for.
type alarm interface{ NextWake() time.Time }

type machine struct {
	wrap.Machine
	alarm
	changedAt uint64
	restores  uint64
}

// Apply counts every command as a change, except a failed attempt: otherwise waiters would wake each other for ever.
func (m *machine) Apply(meta statemachine.Meta, command []byte) ([]byte, error) {
	due := m.NextWake()
	answer, err := m.Machine.Apply(meta, command)
	switch {
	case !commands.IsWait(answer), !m.NextWake().Equal(due): // a Waker may have run before the attempt
		m.changedAt = meta.Index
	case m.changedAt == unknownIndex:
		m.changedAt = meta.Index - 1
	}
	return answer, err
}

func (m *machine) Restore(r io.Reader) error {
	m.changedAt = unknownIndex
	m.restores++
	return m.Machine.Restore(r)
}

func (m *machine) Query(query []byte) ([]byte, error) {
	if string(query) != lastChangeQuery {
		return m.Machine.Query(query)
	}
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, m.changedAt), m.restores), nil
}

// lastChange returns the latest index at which the state may have changed, given the answer to lastChangeQuery at an index.
func lastChange(answer []byte, index uint64) uint64 {
	return min(binary.BigEndian.Uint64(answer), index)
}
