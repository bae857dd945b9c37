package statemachine

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"

	"github.com/connectraft/connect/internal/typed"
)

// Command is a command of a service whose state has type S, with arguments of type A and responses of type R. [Write] and
// [Read] declare one, in a variable that the service and the programs that call it share.
//
// Arguments and responses may be made of booleans, numbers, strings, times, durations, lists, maps, pointers and structs
// whose fields are exported, and of types that have MarshalBinary or MarshalText and their counterparts. If the
// arguments have a method Validate() error, a command that fails it does not enter the log.
//
// Commands stay in the log for a long time, and the nodes of a cluster are upgraded one by one. So add fields only at
// the end, where they decode as zero from older commands. Do not remove, reorder or retype fields. Renaming them is
// safe. A server refuses to start on a log that its types would misread.
type Command[S, A, R any] struct {
	declaration *typed.Declaration
	apply       func(S, Meta, A) (R, error) // nil = it only reads
	query       func(S, A) (R, error)
	scratch     sync.Pool // of *scratch[A, R], all of them zero
}

// scratch holds the arguments and the answer while they are encoded and decoded. The codec needs addressable values,
// and local variables would escape to the heap on every call.
type scratch[A, R any] struct {
	args        A
	answer      R
	argsValue   reflect.Value
	answerValue reflect.Value
}

func newScratch[A, R any]() *scratch[A, R] {
	s := new(scratch[A, R])
	s.argsValue, s.answerValue = reflect.ValueOf(&s.args).Elem(), reflect.ValueOf(&s.answer).Elem()
	return s
}

// Write declares a command that changes the state. All nodes call apply with the same arguments in the same order, so
// it must be deterministic: see [StateMachine].
func Write[S, A, R any](name string, apply func(state S, meta Meta, args A) (R, error)) *Command[S, A, R] {
	c := declare[S, A, R](name, false)
	c.apply, c.declaration.Func = apply, apply
	return c
}

// Read declares a command that only reads the state. The node that receives it answers it, once its state reflects
// every write that was acknowledged earlier.
//
// Clients can watch any read, and a node looks for a new response only after a write. So query must depend on the state
// and the arguments alone: not on a clock, a random number or the order of a Go map. Let a [Waker] change the state when
// a deadline passes. Package smtest finds reads that break this rule; [Command.Volatile] exempts a read.
func Read[S, A, R any](name string, query func(state S, args A) (R, error)) *Command[S, A, R] {
	c := declare[S, A, R](name, true)
	c.query, c.declaration.Func = query, query
	return c
}

func declare[S, A, R any](name string, isRead bool) *Command[S, A, R] {
	c := &Command[S, A, R]{declaration: typed.Declare(name, isRead, reflect.TypeFor[A](), reflect.TypeFor[R]())}
	c.declaration.Source = c
	c.scratch.New = func() any { return newScratch[A, R]() }
	return c
}

// Doc sets the command's help text, which tools such as redis-cli show, and returns the command.
func (c *Command[S, A, R]) Doc(summary string) *Command[S, A, R] {
	c.declaration.Summary = summary
	return c
}

// Volatile declares that the response of a read may change without a write, because it uses a clock or a random number, and
// returns the command. Package smtest then does not compare its responses. While a client watches it, nodes also run it once
// in an election timeout, and its responses on different nodes need not be in order.
func (c *Command[S, A, R]) Volatile() *Command[S, A, R] {
	d := c.declaration
	if d.IsVolatile = d.IsRead; !d.IsRead {
		d.Err = errors.Join(d.Err, fmt.Errorf("command %s: only a read can be Volatile: a write must be deterministic", d.Name))
	}
	return c
}

// Frees declares that a write does not grow the state, as is usual for one that deletes data, and returns the command. A cluster that
// is near its memory limit rejects all other writes.
func (c *Command[S, A, R]) Frees() *Command[S, A, R] {
	c.declaration.Frees = true
	return c
}

// Request is an encoded command with its arguments, ready to be sent.
type Request struct {
	// Command is the encoding that is stored in the log.
	Command []byte
	// IsRead is set for a command that only reads.
	IsRead bool

	declaration *typed.Declaration
}

// Declaration returns the declaration that made the request, or nil.
//
// Experimental: This exists for Connect's own packages, and may be deprecated without a replacement.
func (r Request) Declaration() *typed.Declaration { return r.declaration }

// Caller sends requests to a service. A client.Client, client.Group or client.Session does so from another process, and
// a server.Server in its own.
type Caller interface {
	// Call returns the encoded response to a request. The decoded response may share this memory, so the Caller must not
	// write to it again. An error means that delivery failed, or that the service rejected the request.
	Call(ctx context.Context, request Request) (answer []byte, err error)
}

// Starter is a [Caller] that can have requests in flight without a goroutine for each.
type Starter interface {
	Caller
	// Start sends a request and returns without its response.
	Start(ctx context.Context, request Request) Pending
}

// Pending is a request that was sent.
type Pending interface {
	// Wait returns what Call would have returned. It must be called once.
	Wait(ctx context.Context) (answer []byte, err error)
}

// Start sends the command and returns a function that waits for the response. That function must be called once, and
// returns the same as [Command.Call].
func (c *Command[S, A, R]) Start(ctx context.Context, starter Starter, args A) (wait func(context.Context) (R, error)) {
	request, err := c.With(args)
	if err != nil {
		return func(context.Context) (answer R, _ error) { return answer, err }
	}
	pending := starter.Start(ctx, request)
	return func(ctx context.Context) (answer R, err error) {
		encoded, err := pending.Wait(ctx)
		if err != nil {
			return answer, err
		}
		return c.DecodeResponse(encoded)
	}
}

// Call sends the command through caller and returns the response. If the command's function returned an error, errors.Is
// matches that error, and the response returned with it is delivered too. Any other error comes from caller, and says
// whether the command may have been applied.
func (c *Command[S, A, R]) Call(ctx context.Context, caller Caller, args A) (R, error) {
	var none R
	scratch := c.scratch.Get().(*scratch[A, R]) // not returned to the pool after an error
	command, err := c.encode(scratch, args)
	if err != nil {
		return none, err
	}
	encoded, err := caller.Call(ctx, c.request(command))
	if err != nil {
		return none, err
	}
	answer, err := c.decode(scratch, encoded)
	c.scratch.Put(scratch)
	return answer, err
}

// With encodes the command with its arguments, for a [Caller].
func (c *Command[S, A, R]) With(args A) (Request, error) {
	scratch := c.scratch.Get().(*scratch[A, R])
	command, err := c.encode(scratch, args)
	c.scratch.Put(scratch)
	if err != nil {
		return c.request(nil), err // package smtest reports which command it had to leave out
	}
	return c.request(command), nil
}

func (c *Command[S, A, R]) request(command []byte) Request {
	return Request{Command: command, IsRead: c.declaration.IsRead, declaration: c.declaration}
}

// DecodeResponse decodes a response that a [Caller] has returned. Its strings may share the memory of encoded, which must not
// change afterwards.
func (c *Command[S, A, R]) DecodeResponse(encoded []byte) (R, error) {
	scratch := c.scratch.Get().(*scratch[A, R])
	answer, err := c.decode(scratch, encoded)
	c.scratch.Put(scratch)
	return answer, err
}

func (c *Command[S, A, R]) encode(scratch *scratch[A, R], args A) ([]byte, error) {
	scratch.args = args
	command, err := c.declaration.Encode(scratch.argsValue)
	scratch.args = *new(A)
	if err != nil {
		err = unsentError{err}
	}
	return command, err
}

// unsentError wraps an error that was found before the command was sent, such as one of Validate.
type unsentError struct{ error }

func (e unsentError) Unwrap() error { return e.error }

// Unsent tells node.AdviceOf that the command was not sent.
func (unsentError) Unsent() {}

func (c *Command[S, A, R]) decode(scratch *scratch[A, R], encoded []byte) (R, error) {
	failure, err := c.declaration.ParseAnswer(encoded, scratch.answerValue)
	answer := scratch.answer
	scratch.answer = *new(R)
	switch {
	case err != nil:
		return answer, fmt.Errorf("statemachine: %w", err)
	case failure != nil:
		return answer, errorOf(failure)
	}
	return answer, nil
}

// Declaration describes the command.
//
// Experimental: This exists for Connect's own packages, and may be deprecated without a replacement.
func (c *Command[S, A, R]) Declaration() *typed.Declaration { return c.declaration }

// On is any [Command] that operates on a state of type S, whatever its argument and response types.
type On[S any] interface {
	Declaration() *typed.Declaration
	bind() (binding[S], error)
}
