// Package typed handles typed commands for every protocol: it encodes a command from Go values, words or JSON, checks
// it before it enters the log, and converts its answer to the caller's form.
package typed

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/connectraft/connect/internal/value"
)

// Declaration is a declared command without its types. It does not change once it is served, and its methods may be called from many
// goroutines.
type Declaration struct {
	Name    string
	IsRead  bool
	Summary string // for people
	Err     error  // why it cannot be served
	Source  any    // the command with its types
	Func    any    // the function of the service that runs it

	IsVolatile bool // a read whose answer may change without a write
	Frees      bool // a write that is accepted while memory is short

	// IsAllShards marks a read that each shard answers separately. Such a read has no keys.
	IsAllShards bool
	keys        []key

	// IsInternal marks a declaration that clients can neither call nor list, such as a timer.
	IsInternal bool
	// UpgradesTo and OldestVersion are the arguments of statemachine.Upgrade and statemachine.Oldest, or 0. See VersionsOf.
	UpgradesTo, OldestVersion int
	// Effect is set if the declaration is an effect. The declared write records its results.
	Effect *Effect

	args, answer *value.Type
	clientArgs   *value.Type  // args without the user field
	userField    []int        // index of the field tagged connect:"user", or nil
	isForeign    bool         // args have their own marshalers, which may not round-trip
	validates    bool         // args are a Validator
	scratch      sync.Pool    // of pointers to arguments, all of them zero
	header       []byte       // what each of its commands begins with
	sizeHint     atomic.Int64 // size of the largest command so far, used as the capacity for the next
}

// Validator is an optional capability of the arguments of a command.
type Validator interface{ Validate() error }

// Declare declares a command by the types of its arguments and its answer.
func Declare(name string, isRead bool, args, answer reflect.Type) *Declaration {
	d := &Declaration{Name: name, IsRead: isRead}
	var errs [4]error
	if name == "" || len(name) > NameBytes || strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-_.:") != "" {
		errs[0] = fmt.Errorf("name %q: want 1 to %d characters of a-z, 0-9, ., :, - and _", name, NameBytes)
	}
	if d.args, errs[1] = value.Of(args); errs[1] == nil {
		errs[1] = d.findUserField()
	}
	d.answer, errs[2] = value.Of(answer)
	if args.Kind() == reflect.Pointer {
		errs[3] = fmt.Errorf("%v: arguments cannot be a pointer, because a caller could pass nil: want %v", args, args.Elem())
	}
	if err := errors.Join(errs[:]...); err != nil {
		d.Err = fmt.Errorf("command %s: %w", name, err)
	}
	d.scratch.New = func() any { return reflect.New(args).Interface() }
	d.validates = reflect.PointerTo(args).Implements(reflect.TypeFor[Validator]())
	d.isForeign = d.Err == nil && d.args.HasForeign()
	d.header = appendHeader(nil, name)
	return d
}

// Encode validates args, which must be addressable, and returns the encoded command.
func (d *Declaration) Encode(args reflect.Value) ([]byte, error) {
	if d.Err != nil {
		return nil, d.Err
	}
	if d.validates {
		if err := args.Addr().Interface().(Validator).Validate(); err != nil {
			return nil, err
		}
	}
	room := d.sizeHint.Load()
	command, err := d.args.Append(append(make([]byte, 0, room), d.header...), args)
	if size := int64(len(command)); size > room && size <= sizeHintMax {
		d.sizeHint.Store(size)
	}
	if err == nil && d.isForeign {
		err = d.args.Parse(command[len(d.header):], reflect.New(d.args.Go()).Elem())
	}
	return command, err
}

// sizeHintMax bounds the capacity that is allocated for a command in advance.
const sizeHintMax = 256

// EncodeWords returns the command with arguments from the words of a command line. The user field takes no word.
func (d *Declaration) EncodeWords(words [][]byte, user string) ([]byte, error) {
	return d.encodeFrom(user, func(args reflect.Value) error { return d.clientArgs.ParseWords(words, args) })
}

// EncodeJSON returns the command with arguments from JSON.
func (d *Declaration) EncodeJSON(src []byte, user string) ([]byte, error) {
	return d.encodeFrom(user, func(args reflect.Value) error { return d.args.ParseJSON(src, args) })
}

// EncodeQuery returns the command with arguments from the fields of a URL's query.
func (d *Declaration) EncodeQuery(fields map[string][]string, user string) ([]byte, error) {
	return d.encodeFrom(user, func(args reflect.Value) error { return d.args.ParseFields(fields, d.answer, args) })
}

// encodeFrom parses a client's arguments, overwrites the user field if there is one, and returns the encoded command.
func (d *Declaration) encodeFrom(user string, parse func(args reflect.Value) error) (command []byte, err error) {
	if d.Err != nil {
		return nil, d.Err
	}
	defer d.recoverPanic(&err)
	scratch := d.scratch.Get()
	args := reflect.ValueOf(scratch).Elem()
	defer d.release(scratch, args)
	if err := parse(args); err != nil {
		return nil, err
	}
	if d.HasUser() {
		args.FieldByIndex(d.userField).SetString(user)
	}
	return d.Encode(args)
}

// recoverPanic turns a panic into an error. Code of the service, such as Validate, runs on arguments before they are
// admitted, and one client's arguments must not crash a node.
func (d *Declaration) recoverPanic(err *error) {
	if v := recover(); v != nil {
		*err = fmt.Errorf("the service panicked while decoding or validating the arguments of '%s': %v", d.Name, v)
	}
}

func (d *Declaration) release(scratch any, args reflect.Value) {
	args.SetZero()
	d.scratch.Put(scratch)
}

// Check rejects encoded arguments that cannot be decoded, or that fail Validate.
func (d *Declaration) Check(args []byte) (err error) {
	defer d.recoverPanic(&err)
	scratch := d.scratch.Get()
	v := reflect.ValueOf(scratch).Elem()
	defer d.release(scratch, v)
	if err := d.args.ParseUntrusted(args, v); err != nil {
		return err
	}
	if v, ok := scratch.(Validator); ok {
		return v.Validate()
	}
	return nil
}

// ParseArgs decodes arguments into args, which must be addressable and zero.
func (d *Declaration) ParseArgs(src []byte, args reflect.Value) error { return d.args.Parse(src, args) }

// Words says how many words of a command line the command takes, its name not counted.
func (d *Declaration) Words() (least, most int) {
	if d.Err != nil {
		return 0, 0
	}
	return d.clientArgs.Words()
}

// Shape describes the arguments and, after a space, the answer of the command to other programs: see value.Type.Shape. Members
// compare the bytes of their answers only while all of them report the same shape.
func (d *Declaration) Shape() string {
	if d.Err != nil {
		return ""
	}
	return d.args.Shape() + " " + d.answer.ExactShape()
}

// Layout describes how the arguments are stored.
func (d *Declaration) Layout() value.Layout { return d.args.Layout() }

// Usage shows how the command is written on a command line.
func (d *Declaration) Usage() string { return strings.TrimSpace(d.Name + " " + d.clientArgs.Usage()) }
