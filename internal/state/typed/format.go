package typed

import (
	"errors"
	"fmt"
	"reflect"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/engine/firstbyte"
	"github.com/connectraft/connect/internal/state/jsonform"
	"github.com/connectraft/connect/internal/system/codec"
)

// The encoding of a typed command, in the log and on the wire:
//
//	 0        1      2
//	+--------+------+-- - --+-- - - --+
//	| format | size |  name |  args   |
//	+--------+------+-- - --+-- - - --+
//
// size is the length of name. args is encoded by package value and extends to the end.
const commandFormat = firstbyte.Typed

// NameBytes is the maximum length of a command name.
const NameBytes = 255

func appendHeader(dst []byte, name string) []byte {
	name = name[:min(len(name), NameBytes)]
	return append(append(dst, commandFormat, byte(len(name))), name...)
}

// Is reports whether command is a typed command.
func Is(command []byte) bool { return len(command) > 0 && command[0] == commandFormat }

// ErrCommand is returned for an invalid command encoding.
var ErrCommand = errors.New("malformed command")

// Split returns the name and the encoded arguments of a typed command. Both alias command.
func Split(command []byte) (name, args []byte, err error) {
	r := codec.NewReader(command)
	format := r.U8()
	name = r.Take(uint64(r.U8()))
	if r.Failed() || format != commandFormat {
		return nil, nil, ErrCommand
	}
	return name, r.Rest(), nil
}

// The first byte of a typed response selects one of two forms:
//
//	0    value
//	1    code │ text │ value
//
// The second form is an application error, with a machine-readable code and a message, each prefixed by a varint length. value is
// encoded by package value. After an error, a zero value is omitted.
const (
	responseValue = 0
	responseError = contract.FailedResponse
)

// Failure is the wire form of an application error.
type Failure struct {
	Code, Text string
}

// AppendResponse encodes a response, which must be addressable, and an optional application error.
func (d *Declaration) AppendResponse(dst []byte, response reflect.Value, failure *Failure) ([]byte, error) {
	if failure == nil {
		return d.response.Append(append(dst, responseValue), response)
	}
	dst = AppendFailure(dst, failure)
	if d.response.IsZero(response) {
		return dst, nil
	}
	return d.response.Append(dst, response)
}

// AppendFailure encodes an error without a value.
func AppendFailure(dst []byte, failure *Failure) []byte {
	return codec.AppendString(codec.AppendString(append(dst, responseError), failure.Code), failure.Text)
}

// ParseResponse decodes src into response, which must be addressable and zero. Fields added by a newer service are ignored.
// It returns the service's error even if the value after it cannot be decoded.
func (d *Declaration) ParseResponse(src []byte, response reflect.Value) (*Failure, error) {
	return d.parseResponse(src, response, d.response.ParseKnown)
}

func (d *Declaration) parseResponse(src []byte, response reflect.Value, parse func([]byte, reflect.Value) error) (*Failure, error) {
	r := codec.NewReader(src)
	var failure *Failure
	switch form := r.U8(); {
	case r.Failed() || form > responseError:
		return nil, errors.New("malformed response")
	case form == responseError:
		failure = &Failure{Code: r.String(), Text: r.String()}
		if r.Failed() {
			return nil, errors.New("malformed response")
		}
		if r.Done() {
			return failure, nil
		}
	}
	if err := parse(r.Rest(), response); err != nil {
		return failure, fmt.Errorf("decode response to %s: %w", d.Name, err)
	}
	return failure, nil
}

// Tree decodes a response into the form of jsonform.Type.Tree; see format.
func (d *Declaration) Tree(src []byte) (tree any, failure *Failure, err error) {
	failure, err = d.format(src, func(v reflect.Value) { tree = d.responseForm.Tree(v) })
	return tree, failure, err
}

// RedisTree is like Tree, but fails if a marshal method does.
func (d *Declaration) RedisTree(src []byte) (tree any, failure *Failure, err error) {
	failure, err = d.format(src, func(v reflect.Value) { tree = d.redisResponse.Tree(v) })
	return tree, failure, err
}

// JSON is like Tree, but returns JSON for an operator, which shows all fields.
func (d *Declaration) JSON(src []byte) (text []byte, failure *Failure, err error) {
	failure, err = d.format(src, func(v reflect.Value) { text = d.responseForm.AppendJSON(nil, v) })
	return text, failure, err
}

// FormatHTTP decodes a response, and passes it to write with the type that applies the JSON tags
// and methods; see format.
func (d *Declaration) FormatHTTP(src []byte, write func(*jsonform.Type, reflect.Value)) (*Failure, error) {
	form, err := d.httpResponse()
	if err != nil { // a Redis client can subscribe without an HTTP port
		return nil, err
	}
	return d.format(src, func(v reflect.Value) { write(form, v) })
}

// format decodes a response, and applies ForClient to its error. It calls write, unless the response
// is an error without a value. Panics in the service's methods are returned as errors, because
// formatting a response must not crash a node.
func (d *Declaration) format(src []byte, write func(response reflect.Value)) (_ *Failure, err error) {
	defer func() {
		switch v := recover().(type) {
		case nil:
		case jsonform.MarshalError:
			err = fmt.Errorf("encode the response to '%s': %w", d.Name, v)
		default:
			err = fmt.Errorf("the service panicked while formatting the response to '%s': %v", d.Name, v)
		}
	}()
	response := reflect.New(d.response.Go()).Elem()
	failure, err := d.parseResponse(src, response, d.response.ParseView)
	if err != nil {
		return nil, err
	}
	if failure == nil || !response.IsZero() {
		write(response)
	}
	return failure.ForClient(), nil
}
