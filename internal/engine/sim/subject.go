package sim

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/contract"
)

// Subject is a user's state machine under test. Every command of a simulated client also executes a command on it.
type Subject struct {
	// New returns the machine in its initial state.
	New func() (contract.Machine, error)
	// Draw returns a random command. If it returns an error, the command is skipped.
	Draw func(*rand.Rand) (command []byte, isRead bool, err error)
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

// subjectReplica is one instance of the Subject. It is nil in runs without a Subject.
type subjectReplica struct {
	*Subject
	machine      contract.Machine
	responseHash uint64
}

func (s *Subject) machine() *subjectReplica {
	if s == nil {
		return nil
	}
	m, err := s.New()
	if err != nil {
		panic(err) // Run has already called New without an error
	}
	return &subjectReplica{Subject: s, machine: m}
}

// apply executes the command generated from id. It may be a read, which leaves the state unchanged.
func (t *subjectReplica) apply(meta contract.Meta, id uint64) error {
	if t == nil {
		return nil
	}
	command, isRead, err := t.Draw(rand.New(rand.NewPCG(id, 0)))
	if err != nil {
		return nil
	}
	var response []byte
	if isRead {
		response, err = t.machine.Query(command)
	} else {
		response, err = t.machine.Apply(meta, command)
	}
	t.responseHash = mix(t.responseHash, hashBytes(response))
	return err
}

func (t *subjectReplica) hash(other uint64) uint64 {
	if t == nil {
		return other
	}
	return mix(t.responseHash, other)
}

// snapshot writes the response hash, the size of the subject's snapshot, and that snapshot.
func (t *subjectReplica) snapshot(w io.Writer) error {
	if t == nil {
		return nil
	}
	var state bytes.Buffer
	if err := t.machine.Snapshot(&state); err != nil {
		return err
	}
	b := binary.LittleEndian.AppendUint64(nil, t.responseHash)
	b = binary.LittleEndian.AppendUint64(b, uint64(state.Len()))
	_, err := w.Write(append(b, state.Bytes()...))
	return err
}

func (t *subjectReplica) restore(r io.Reader) error {
	if t == nil {
		return nil
	}
	var head [16]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return err
	}
	t.responseHash = binary.LittleEndian.Uint64(head[:])
	state := io.LimitReader(r, int64(binary.LittleEndian.Uint64(head[8:])))
	if err := t.machine.Restore(state); err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, state); err != nil {
		return fmt.Errorf("read a snapshot to its end: %w", err)
	}
	return nil
}
