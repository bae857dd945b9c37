package sim

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/connectraft/connect/statemachine"
)

// Subject is a user's state machine that goes through a simulation. Every command of a simulated client
// also carries a command for it.
type Subject struct {
	// New makes the machine in its initial state.
	New func() (statemachine.Machine, error)
	// Draw returns a random command. If it returns an error, the command is left out.
	Draw func(*rand.Rand) (statemachine.Request, error)
}

// Run runs a cluster from a seed, with faults for the given length of virtual time, and returns the
// first violation.
func Run(t *testing.T, seed uint64, length time.Duration, subject Subject) error {
	if _, err := subject.New(); err != nil {
		return err
	}
	p := drawPlan(seed, length)
	p.subject = &subject
	if r := simulate(t, seed, p, noMutant, nil); r.violation != nil {
		return r.violation
	}
	return nil
}

// tested is a replica of the subject.
type tested struct {
	*Subject
	machine statemachine.Machine
	answers uint64 // hash of all
}

func (s *Subject) machine() *tested {
	if s == nil {
		return nil
	}
	m, err := s.New()
	if err != nil {
		panic(err) // Run has already called New without an error
	}
	return &tested{Subject: s, machine: m}
}

// apply carries out the command that belongs to an id. Reads do not change the state, so they may come among the writes.
func (t *tested) apply(meta statemachine.Meta, id uint64) error {
	if t == nil {
		return nil
	}
	request, err := t.Draw(rand.New(rand.NewPCG(id, 0)))
	if err != nil {
		return nil
	}
	var answer []byte
	if request.IsRead {
		answer, err = t.machine.Query(request.Command)
	} else {
		answer, err = t.machine.Apply(meta, request.Command)
	}
	t.answers = mix(t.answers, hashBytes(answer))
	return err
}

func (t *tested) hash(other uint64) uint64 {
	if t == nil {
		return other
	}
	return mix(t.answers, other)
}

// snapshot writes what the subject writes, after its size and the answers so far.
func (t *tested) snapshot(w io.Writer) error {
	if t == nil {
		return nil
	}
	var state bytes.Buffer
	if err := t.machine.Snapshot(&state); err != nil {
		return err
	}
	b := binary.LittleEndian.AppendUint64(nil, t.answers)
	b = binary.LittleEndian.AppendUint64(b, uint64(state.Len()))
	_, err := w.Write(append(b, state.Bytes()...))
	return err
}

func (t *tested) restore(r io.Reader) error {
	if t == nil {
		return nil
	}
	var head [16]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return err
	}
	t.answers = binary.LittleEndian.Uint64(head[:])
	state := io.LimitReader(r, int64(binary.LittleEndian.Uint64(head[8:])))
	if err := t.machine.Restore(state); err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, state); err != nil {
		return fmt.Errorf("read a snapshot to its end: %w", err)
	}
	return nil
}
