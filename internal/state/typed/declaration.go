// Package typed implements typed commands for all protocols. It encodes a command from Go values, RESP arguments or JSON,
// validates it before it is proposed, and converts the response to the caller's format.
package typed

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/connectraft/connect/internal/state/jsonform"
	"github.com/connectraft/connect/internal/state/value"
)

// Declaration is a command with its type parameters erased. It is immutable once served, and safe for concurrent use.
type Declaration struct {
	Name    string
	IsRead  bool
	Summary string // human-readable description
	Err     error  // non-nil if the declaration is invalid
	Source  any    // the original generic command
	Func    any    // the service's handler

	IsVolatile bool // a read whose result may change without a write
	Frees      bool // a write that is accepted even at the memory limit

	// IsPaged marks a read whose arguments contain statemachine.Paging, or whose response contains statemachine.Page.
	IsPaged bool

	// IsAllShards marks a read that runs on each shard separately. Such a read has no keys.
	IsAllShards bool
	keys        []key

	// Role is the role that clients need in addition to read or write access, or "".
	Role string
	// HasHidden is set if the response, or an argument that clients supply, has a field that
	// json:"-" hides from HTTP clients. Tenants may then use only the HTTP port.
	HasHidden bool
	// IsInProcess marks a command that only effects and the service's own process can call.
	IsInProcess bool

	// IsInternal marks a declaration that clients can neither call nor list, such as a timer.
	IsInternal bool
	// Parts holds the declarations that come with this one, such as the commands of a lease. They have IsPart set.
	Parts  []*Declaration
	IsPart bool
	// UpgradesTo and OldestVersion are the arguments of statemachine.Upgrade and statemachine.Oldest, or 0. See VersionsOf.
	UpgradesTo, OldestVersion int
	// Since and Until are the first service version in which the declaration applies, and the first in which it no longer does, or 0.
	Since, Until int
	// Rule describes an internal declaration that changes how commands are applied, such as an index, or is "". See Versioned.
	Rule string
	// IsGloballyUnique marks a unique index that has not been declared for shards.
	IsGloballyUnique bool
	// IsGrace marks the rule of statemachine.Grace.
	IsGrace bool
	// TemporaryCode is the code of the errors that idempotency keys do not store while this rule applies, or "".
	TemporaryCode string
	// HTTPStatuses holds the HTTP status that the declaration gives to errors of the service, by their codes.
	HTTPStatuses map[string]int
	// Wait is set for a write for which callers can wait.
	Wait *Wait
	// Effect is set if the declaration is an effect. The declared write records its results.
	Effect *Effect
	// Query is set only for the write of statemachine.Methods. It is the read with the same types.
	Query *Declaration

	args, response *value.Type
	userField      []int        // index of the field tagged connect:"user", or nil
	rolesField     []int        // index of the field tagged connect:"roles", or nil
	hasCustom      bool         // args have their own marshalers, which may not round-trip
	validates      bool         // args implements Validator
	hasPaging      bool         // args contain statemachine.Paging
	scratch        sync.Pool    // pointers to zeroed argument values
	header         []byte       // prefix of every encoded command
	sizeHint       atomic.Int64 // size of the largest command so far, used as the capacity for the next

	// Layouts describes the argument and response types of a valid command, for CheckLayouts.
	Layouts func() string

	argsForm, responseForm *jsonform.Type // show all fields
	redisResponse          *jsonform.Type // see jsonform.Type.RedisForm
	clientArgs             *jsonform.Type // argsForm without the user and roles fields

	// httpArgs and httpResponse return the results of jsonform.Type.HTTPForm. They are lazy, because that
	// calls marshal methods, whose package variables may not be initialized yet.
	httpArgs, httpResponse func() (*jsonform.Type, error)
}

// Validator may be implemented by a command's argument type.
type Validator interface{ Validate() error }

// WantName describes the names that IsName accepts.
const WantName = "1 to 255 characters of a-z, 0-9, ., :, - and _"

// IsName reports whether name is valid for a command or an index.
func IsName(name string) bool {
	return name != "" && len(name) <= NameBytes && strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-_.:") == ""
}

// Declare creates a declaration from a command's argument and response types.
func Declare(name string, isRead bool, args, response reflect.Type) *Declaration {
	d := &Declaration{Name: name, IsRead: isRead}
	var errs [5]error
	if !IsName(name) {
		errs[0] = fmt.Errorf("name %q: want %s", name, WantName)
	}
	d.args, errs[1] = value.Of(args)
	d.response, errs[2] = value.Of(response)
	d.argsForm, d.responseForm = jsonform.Of(d.args), jsonform.Of(d.response)
	if errs[1] != nil || errs[2] != nil {
		errs[4] = errors.New("export all fields; instead of an interface, use a struct with one pointer per alternative; " +
			"for protobuf or another encoding, use []byte")
	}
	if errs[1] == nil {
		errs[1] = d.findIdentityFields()
	}
	if errs[1] == nil && errs[2] == nil {
		d.httpArgs = sync.OnceValues(func() (*jsonform.Type, error) { return d.argsForm.HTTPForm(jsonform.Input) })
		d.httpResponse = sync.OnceValues(func() (*jsonform.Type, error) { return d.responseForm.HTTPForm(jsonform.Output) })
		d.redisResponse = d.responseForm.RedisForm()
		d.HasHidden = d.clientArgs.HasHidden() || d.responseForm.HasHidden()
	}
	if args.Kind() == reflect.Pointer && errs[1] == nil { // otherwise its target would be rejected too
		errs[3] = fmt.Errorf("%v: arguments cannot be a pointer, because a caller could pass nil: want %v", args, args.Elem())
	}
	if err := errors.Join(errs[:]...); err != nil {
		d.Err = fmt.Errorf("command %s: %w", name, err)
	}
	d.scratch.New = func() any { return reflect.New(args).Interface() }
	d.validates = reflect.PointerTo(args).Implements(reflect.TypeFor[Validator]())
	d.hasCustom = d.Err == nil && d.args.HasCustom()
	d.hasPaging = Contains(args, "Paging")
	d.IsPaged = isRead && (d.hasPaging || Contains(response, "Page"))
	d.header = appendHeader(nil, name)
	d.Layouts = sync.OnceValue(d.encodeLayouts)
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
	capacity := d.sizeHint.Load()
	command, err := d.args.Append(append(make([]byte, 0, capacity), d.header...), args)
	if size := int64(len(command)); size > capacity && size <= sizeHintMax {
		d.sizeHint.Store(size)
	}
	if err == nil && d.hasCustom {
		err = d.args.Parse(command[len(d.header):], reflect.New(d.args.Go()).Elem())
	}
	if err == nil && d.hasPaging { // Append has rejected cycles
		err = validatePaging(args)
	}
	return command, err
}

// sizeHintMax bounds the capacity that is allocated for a command in advance.
const sizeHintMax = 256

// EncodeRESP encodes a command from positional RESP arguments, which exclude the user and roles fields.
func (d *Declaration) EncodeRESP(texts [][]byte, caller Identity) ([]byte, error) {
	return d.encodeFrom(caller, func(args reflect.Value) error { return d.clientArgs.ParseArgs(texts, args) })
}

// encodeFrom parses a client's arguments, overwrites the user and roles fields, and returns the encoded command.
func (d *Declaration) encodeFrom(caller Identity, parse func(args reflect.Value) error) (command []byte, err error) {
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
		args.FieldByIndex(d.userField).SetString(caller.User)
	}
	if d.HasRoles() {
		args.FieldByIndex(d.rolesField).Set(reflect.ValueOf(slices.Clone(caller.Roles))) // Validate may modify its copy
	}
	return d.Encode(args)
}

// recoverPanic converts a panic into an error. Service code such as Validate runs on untrusted arguments, which must not be able
// to crash a node.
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
		err = v.Validate()
	}
	if err == nil && d.hasPaging {
		err = validatePaging(v)
	}
	return err
}

// validatePaging validates each statemachine.Paging in a struct and in its nested structs.
func validatePaging(v reflect.Value) (err error) {
	if v = reflect.Indirect(v); v.Kind() != reflect.Struct || !Contains(v.Type(), "Paging") {
		return nil
	}
	if isInstance(v.Type(), "Paging") && v.CanInterface() {
		return v.Interface().(Validator).Validate()
	}
	for _, field := range v.Fields() {
		err = errors.Join(err, validatePaging(field))
	}
	return err
}

// ParseArgs decodes arguments into args, which must be addressable and zero.
func (d *Declaration) ParseArgs(src []byte, args reflect.Value) error { return d.args.Parse(src, args) }

// Arity returns the minimum and maximum number of RESP arguments, excluding the command name.
func (d *Declaration) Arity() (minArgs, maxArgs int) {
	if d.Err != nil {
		return 0, 0
	}
	return d.clientArgs.Arity()
}

// Shape returns the shapes of the argument and response types, separated by a space; see value.Type.Shape. Members compare
// response checksums only while they all report the same shape.
func (d *Declaration) Shape() string {
	if d.Err != nil {
		return ""
	}
	return d.args.Shape() + " " + d.response.ExactShape()
}

// Layout describes how the arguments are stored.
func (d *Declaration) Layout() value.Layout { return d.args.StoredLayout() }

// ForeignTypes returns the types in the arguments that other modules declare.
func (d *Declaration) ForeignTypes() []string { return d.args.ForeignTypes() }

// Usage returns the command's syntax for help texts.
func (d *Declaration) Usage() string { return strings.TrimSpace(d.Name + " " + d.clientArgs.Usage()) }
