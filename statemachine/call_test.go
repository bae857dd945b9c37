package statemachine_test

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/connectraft/connect/statemachine"
)

type (
	counter struct{ N int64 }
	shelf   struct{ Names [16]string }
	putArgs struct {
		Place int
		Name  string
	}
)

var (
	add = statemachine.Write("add", func(c *counter, _ statemachine.Meta, n int64) (int64, error) {
		c.N += n
		return c.N, nil
	})
	put = statemachine.Write("put", func(s *shelf, _ statemachine.Meta, a putArgs) (string, error) {
		before := s.Names[a.Place%16]
		s.Names[a.Place%16] = a.Name
		return before, nil
	})
)

const nameToPut = "a name of some length"

// TestCallAllocations compares a typed command with an untyped machine that does the same work.
func TestCallAllocations(t *testing.T) {
	m, err := statemachine.NewMachine(func() *shelf { return new(shelf) }, put)
	if err != nil {
		t.Fatal(err)
	}
	caller, raw, command := &local{machine: m}, &rawShelf{}, []byte("\x03"+nameToPut)
	typed := testing.AllocsPerRun(1000, func() { _, err = put.Call(t.Context(), caller, putArgs{3, nameToPut}) })
	if err != nil {
		t.Fatal(err)
	}
	baseline := testing.AllocsPerRun(1000, func() { _, err = raw.Apply(statemachine.Meta{}, bytes.Clone(command)) })
	if typed > baseline+2 {
		t.Errorf("got %v allocations, want at most 2 more than the untyped machine's %v", typed, baseline)
	}
}

// BenchmarkCall measures the overhead of a typed call. "typed" calls a command, "bytes" sends the pre-encoded command to the same
// machine, and "by hand" uses an equivalent untyped machine. The node takes ownership of a command's buffer, so all variants allocate
// one per call.
func BenchmarkCall(b *testing.B) {
	b.Run("number", func(b *testing.B) {
		benchmarkCall(b, func() *counter { return new(counter) }, add, 7)
		benchmarkBytes(b, "by hand", &rawCounter{}, binary.BigEndian.AppendUint64(nil, 7))
	})
	b.Run("struct with a string", func(b *testing.B) {
		benchmarkCall(b, func() *shelf { return new(shelf) }, put, putArgs{3, nameToPut})
		benchmarkBytes(b, "by hand", &rawShelf{}, []byte("\x03"+nameToPut))
	})
}

func benchmarkCall[S, A, R any](b *testing.B, newState func() S, c *statemachine.Command[S, A, R], args A) {
	m, err := statemachine.NewMachine(newState, c)
	if err != nil {
		b.Fatal(err)
	}
	caller, ctx := &local{machine: m}, b.Context()
	b.Run("typed", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			if _, err := c.Call(ctx, caller, args); err != nil {
				b.Fatal(err)
			}
		}
	})
	request, err := c.With(args)
	if err != nil {
		b.Fatal(err)
	}
	benchmarkBytes(b, "bytes", m, request.Command)
}

func benchmarkBytes(b *testing.B, name string, m statemachine.Machine, command []byte) {
	caller, ctx := &local{machine: m}, b.Context()
	b.Run(name, func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			if _, err := caller.Call(ctx, statemachine.Request{Command: bytes.Clone(command)}); err != nil {
				b.Fatal(err)
			}
		}
	})
}

// rawCounter is an untyped counter.
type rawCounter struct {
	statemachine.Machine
	n uint64
}

func (r *rawCounter) Apply(_ statemachine.Meta, command []byte) ([]byte, error) {
	r.n += binary.BigEndian.Uint64(command)
	return binary.BigEndian.AppendUint64(nil, r.n), nil
}

// rawShelf is an untyped shelf. A command is an index and the name to store there; the response is the previous name.
type rawShelf struct {
	statemachine.Machine
	names [16]string
}

func (r *rawShelf) Apply(_ statemachine.Meta, command []byte) ([]byte, error) {
	place := command[0] % 16
	before := r.names[place]
	r.names[place] = string(command[1:]) // copy, because the machine must not retain the command's buffer
	return []byte(before), nil
}
