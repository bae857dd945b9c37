package statemachine

import (
	"errors"
	"io"

	"github.com/connectraft/connect/internal/engine/applyerror"
	"github.com/connectraft/connect/internal/state/txn"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/system/errcode"
)

// ErrNoQuery is the response to a read if the machine does not implement [Querier].
var ErrNoQuery = errors.New("statemachine: this service does not support reads")

// fatalError is an error that stops the machine.
type fatalError struct {
	err   error
	place string // where Fatal was called
}

func (e *fatalError) Error() string { return e.err.Error() }
func (e *fatalError) Unwrap() error { return e.err }

// Fatal marks err as a failure of the state machine itself. If a command returns such an error, the node stops its
// replica of the Raft group instead of sending the error as the response. The node's status shows the error message and
// the source location of the Fatal call.
func Fatal(err error) error { return &fatalError{err, applyerror.Caller()} }

// asFatal returns the fatal error in err, or nil if there is none.
func asFatal(err error) *fatalError {
	if fatal, ok := errors.AsType[*fatalError](err); ok && fatal.err != nil {
		return fatal
	}
	return nil
}

// in returns the error with which a command stops the machine.
func (e *fatalError) in(command string) error { return applyerror.MarkFatal(e.err, command, e.place) }

// Codec turns typed commands and responses into bytes and back. Its methods are called concurrently.
type Codec[C, R any] interface {
	// AppendCommand appends the encoding of a command to dst.
	AppendCommand(dst []byte, command C) []byte
	// ParseCommand is the inverse; the command may alias src. It must reject a command that it does not fully
	// understand, such as one with a field of a newer version: a node that applies part of a command silently diverges
	// from the others.
	ParseCommand(src []byte) (C, error)
	// AppendAnswer appends the encoding of a response, or of err if that is not nil.
	AppendAnswer(dst []byte, answer R, err error) []byte
}

// FromStateMachine wraps a [StateMachine] as the byte-level [Machine] that a node drives. A command in the log that codec cannot
// parse stops the group on every node, and again after a restart. So propose only commands that codec has encoded or
// parsed.
func FromStateMachine[C, R any](machine StateMachine[C, R], codec Codec[C, R]) Machine {
	querier, _ := machine.(Querier[C, R])
	t := &wrapped[C, R]{machine: machine, querier: querier, codec: codec}
	t.replier, _ = codec.(replier[C, R])
	t.reschedule(machine)
	return t
}

type wrapped[C, R any] struct {
	alarm
	machine StateMachine[C, R]
	querier Querier[C, R] // nil when the machine answers no reads
	codec   Codec[C, R]
	replier replier[C, R] // nil = a custom codec
	blocks  blocks
	running []byte // the write that is being applied
}

// replier is implemented by the codec of package server, whose encoding of an answer depends on the command. Only
// machines with that codec recognize ticks and blocks: for a custom codec the same bytes may be an ordinary command.
type replier[C, R any] interface {
	AppendReply(dst []byte, command C, answer R, err error) []byte
}

func (t *wrapped[C, R]) Apply(meta Meta, command []byte) ([]byte, error) {
	if t.wakeIfDue(t.machine, meta) {
		t.blocks.advance(meta)
	}
	before := t.blocks.advance(meta)
	if t.replier != nil && typed.IsTick(command) {
		return nil, nil
	}
	if t.isWaker {
		defer t.reschedule(t.machine)
	}
	if t.replier != nil && txn.Is(command) {
		return t.blocks.apply(command, before, t.machine, partRunner{
			apply: func(part []byte) ([]byte, error) { return t.apply(meta, part) }, query: t.Query})
	}
	return t.apply(meta, command)
}

func (t *wrapped[C, R]) apply(meta Meta, command []byte) ([]byte, error) {
	c, err := t.codec.ParseCommand(command)
	if err != nil {
		// The same codec checks commands before they enter the log, so this entry is damaged or comes from a newer
		// version. Continuing would let the replicas diverge.
		return nil, errcode.IncompatibleBinary.Errorf("statemachine: this program does not support the command at index %d; "+
			"run a version that supports it: %w", meta.Index, err)
	}
	t.running = command
	answer, err := t.machine.Apply(meta, c)
	encoded, err := t.answer(c, answer, err)
	t.running = nil
	return encoded, err
}

// Running is like [Commands.Running].
func (t *wrapped[C, R]) Running() string {
	if t.running == nil || t.replier == nil {
		return ""
	}
	c, err := t.codec.ParseCommand(t.running)
	if err != nil {
		return ""
	}
	return t.nameOf(c)
}

// nameOf returns the name of a command, "" with a custom codec.
func (t *wrapped[C, R]) nameOf(c C) string {
	if named, ok := any(c).(typed.Named); ok && t.replier != nil {
		return named.Name()
	}
	return ""
}

func (t *wrapped[C, R]) Query(query []byte) ([]byte, error) {
	if t.replier != nil && txn.IsVersionsOf(query) {
		return txn.Versions(query, versionOf(t.machine)), nil
	}
	var answer R
	c, err := t.codec.ParseCommand(query)
	switch {
	case t.querier == nil:
		err = ErrNoQuery
	case err == nil:
		answer, err = t.querier.Query(c)
	}
	return t.answer(c, answer, err)
}

func (t *wrapped[C, R]) answer(c C, r R, err error) ([]byte, error) {
	if fatal := asFatal(err); fatal != nil {
		return nil, fatal.in(t.nameOf(c))
	}
	if t.replier != nil {
		return t.replier.AppendReply(nil, c, r, err), nil
	}
	return t.codec.AppendAnswer(nil, r, err), nil
}

func (t *wrapped[C, R]) Snapshot(w io.Writer) error { return t.machine.Snapshot(w) }

func (t *wrapped[C, R]) Restore(r io.Reader) error {
	t.blocks = blocks{}
	if err := t.machine.Restore(r); err != nil {
		return err
	}
	t.reschedule(t.machine)
	return nil
}
