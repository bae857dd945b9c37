package typed

import (
	"errors"
	"fmt"
	"reflect"

	"github.com/connectraft/connect/internal/system/codec"
)

// A typed command, as it stands in the log and in the payload of a frame:
//
//	 0        1      2
//	+--------+------+-- - --+-- - - --+
//	| format | size |  name |  args   |
//	+--------+------+-- - --+-- - - --+
//
// format is 2, name is size bytes, and args extends to the end: a value of package value.
const commandFormat = 2

// StateFormat is the first byte of a state that is encoded by reflection. A value of package value follows.
const StateFormat = 1

// SuspendedStateFormat replaces StateFormat while timers are suspended; see [SuspendingTick].
const SuspendedStateFormat = 2

// NameBytes is the size of the longest name of a command.
const NameBytes = 255

func appendHeader(dst []byte, name string) []byte {
	name = name[:min(len(name), NameBytes)]
	return append(append(dst, commandFormat, byte(len(name))), name...)
}

// Is reports whether a command is a typed one.
func Is(command []byte) bool { return len(command) > 0 && command[0] == commandFormat }

// ErrCommand says that bytes are no typed command.
var ErrCommand = errors.New("malformed command")

// Split returns the parts of a typed command. They alias it.
func Split(command []byte) (name, args []byte, err error) {
	r := codec.NewReader(command)
	format := r.U8()
	name = r.Take(uint64(r.U8()))
	if r.Failed() || format != commandFormat {
		return nil, nil, ErrCommand
	}
	return name, r.Rest(), nil
}

// The answer to a typed command begins with a byte that says which of two forms follows:
//
//	0    value
//	1    code │ text │ value
//
// The second is an error of the service: code is for programs and text is for people, each a varint length followed by
// that many bytes. value is encoded by package value; after an error a zero value is omitted.
const (
	answerValue = 0
	answerError = 1
)

// Failure is an error of the service on its way to the caller.
type Failure struct {
	Code, Text string
}

// AppendAnswer appends an answer, which must be addressable, and the service's error if failure is not nil.
func (d *Declaration) AppendAnswer(dst []byte, answer reflect.Value, failure *Failure) ([]byte, error) {
	if failure == nil {
		return d.answer.Append(append(dst, answerValue), answer)
	}
	dst = AppendFailure(dst, failure)
	if d.answer.IsZero(answer) {
		return dst, nil
	}
	return d.answer.Append(dst, answer)
}

// AppendFailure appends an error without an answer.
func AppendFailure(dst []byte, failure *Failure) []byte {
	return codec.AppendString(codec.AppendString(append(dst, answerError), failure.Code), failure.Text)
}

// ParseAnswer decodes into answer, which must be addressable and zero. Fields of a newer service are ignored.
func (d *Declaration) ParseAnswer(src []byte, answer reflect.Value) (*Failure, error) {
	r := codec.NewReader(src)
	var failure *Failure
	switch form := r.U8(); {
	case r.Failed() || form > answerError:
		return nil, errors.New("malformed response")
	case form == answerError:
		failure = &Failure{Code: r.String(), Text: r.String()}
		if r.Failed() {
			return nil, errors.New("malformed response")
		}
		if r.Done() {
			return failure, nil
		}
	}
	if err := d.answer.ParseKnown(r.Rest(), answer); err != nil {
		return nil, fmt.Errorf("decode response to %s: %w", d.Name, err)
	}
	return failure, nil
}

// Tree returns an answer as value.Type.Tree does, and its failure as a client gets it. A panic in a method of the service becomes
// an error, because showing an answer must not crash a node.
func (d *Declaration) Tree(src []byte) (_ any, _ *Failure, err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("the service panicked while formatting the response to '%s': %v", d.Name, v)
		}
	}()
	answer := reflect.New(d.answer.Go()).Elem()
	failure, err := d.ParseAnswer(src, answer)
	if err != nil || failure != nil && answer.IsZero() {
		return nil, failure.ForClient(), err
	}
	return d.answer.Tree(answer), failure.ForClient(), nil
}
