package typed

import (
	"fmt"
	"reflect"

	"github.com/connectraft/connect/internal/state/jsonform"
	"github.com/connectraft/connect/internal/state/value"
)

// Identity describes an authenticated client. It is zero if authentication is disabled.
type Identity struct {
	User  string
	Roles []string // sorted; must not be modified
}

// Argument fields with the tags connect:"user" and connect:"roles" hold the client's Identity. The node that receives a command
// overwrites them before it validates the arguments. From then on they are ordinary arguments, so they need no log format.
const (
	tagKey   = "connect"
	userTag  = "user"
	rolesTag = "roles"
)

// findIdentityFields finds the tagged fields. A misspelled or misplaced tag is an error, because ignoring it would let
// clients choose a value that the service trusts.
func (d *Declaration) findIdentityFields() error {
	d.clientArgs = d.argsForm
	args := d.args.Go()
	if d.args.Kind() != value.KindStruct {
		return rejectNestedTags(args, map[reflect.Type]bool{})
	}
	for f := range args.Fields() {
		if err := rejectNestedTags(f.Type, map[reflect.Type]bool{}); err != nil {
			return err
		}
		if tag, isTagged := f.Tag.Lookup(tagKey); isTagged && !jsonform.IsFormTag(tag) {
			if err := d.addIdentityField(f, tag); err != nil {
				return fmt.Errorf("%v.%s: %w", args, f.Name, err)
			}
		}
	}
	return nil
}

func (d *Declaration) addIdentityField(f reflect.StructField, tag string) error {
	index, wantType, hasType := &d.userField, "string", f.Type.Kind() == reflect.String
	if tag == rolesTag {
		index, wantType, hasType = &d.rolesField, "[]string", f.Type == reflect.TypeFor[[]string]()
	}
	switch {
	case tag != userTag && tag != rolesTag:
		return fmt.Errorf(`unknown tag connect:%q: want one of "user", "roles", "raw", "base64", "json" or "plain"`, tag)
	case !hasType || !f.IsExported():
		return fmt.Errorf("the tag connect:%q requires an exported %s field", tag, wantType)
	case *index != nil:
		return fmt.Errorf("only one field can have the tag connect:%q", tag)
	}
	*index, d.clientArgs = f.Index, d.clientArgs.WithoutField(f.Index[0])
	return nil
}

// rejectNestedTags returns an error if t contains a field with tagKey in its tag, at any depth. Tags that select a form are harmless.
func rejectNestedTags(t reflect.Type, seen map[reflect.Type]bool) error {
	if seen[t] {
		return nil
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Map:
		if err := rejectNestedTags(t.Key(), seen); err != nil {
			return err
		}
		return rejectNestedTags(t.Elem(), seen)
	case reflect.Pointer, reflect.Slice, reflect.Array:
		return rejectNestedTags(t.Elem(), seen)
	case reflect.Struct:
		for f := range t.Fields() {
			if tag, isTagged := f.Tag.Lookup(tagKey); isTagged && !jsonform.IsFormTag(tag) {
				return fmt.Errorf(`%v.%s: connect:%q is unknown, or must be on a direct field of an argument struct without marshal methods: `+
					`want "raw", "base64", "json" or "plain" here`, t, f.Name, tag)
			}
			if err := rejectNestedTags(f.Type, seen); err != nil {
				return err
			}
		}
	}
	return nil
}

// HasUser reports whether the arguments have a field for the authenticated user.
func (d *Declaration) HasUser() bool { return d.userField != nil }

// HasRoles reports whether the arguments have a field for the client's roles.
func (d *Declaration) HasRoles() bool { return d.rolesField != nil }

// WithoutRoles returns a valid command with its roles field cleared.
func (d *Declaration) WithoutRoles(command []byte) ([]byte, error) {
	if !d.HasRoles() {
		return command, nil
	}
	args := reflect.New(d.args.Go()).Elem()
	if err := d.args.Parse(command[len(d.header):], args); err != nil {
		return nil, err
	}
	args.FieldByIndex(d.rolesField).SetZero()
	return d.args.Append(appendHeader(nil, d.Name), args)
}

// ClientArgs describes the arguments that a client supplies, which exclude the user and roles fields.
func (d *Declaration) ClientArgs() *jsonform.Type { return d.clientArgs }

// Reencode is like Check, but sets the user and roles fields and returns the resulting command.
func (d *Declaration) Reencode(encodedArgs []byte, caller Identity) ([]byte, error) {
	return d.encodeFrom(caller, func(args reflect.Value) error { return d.args.ParseUntrusted(encodedArgs, args) })
}
