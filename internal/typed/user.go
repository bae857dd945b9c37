package typed

import (
	"fmt"
	"reflect"

	"github.com/connectraft/connect/internal/value"
)

// An argument field with the tag connect:"user" holds the authenticated user. The node that receives a command overwrites the
// field before it validates the arguments. From then on the field is an ordinary argument, so it needs no log format.
const (
	tagKey  = "connect"
	userTag = "user"
)

// findUserField sets d.userField and d.clientArgs. A misspelled or misplaced tag is an error, because ignoring it would let
// clients choose a value that the service trusts.
func (d *Declaration) findUserField() error {
	d.clientArgs = d.args
	args := d.args.Go()
	if !d.args.IsStruct() {
		return rejectNestedTags(args, map[reflect.Type]bool{})
	}
	for f := range args.Fields() {
		if err := rejectNestedTags(f.Type, map[reflect.Type]bool{}); err != nil {
			return err
		}
		tag, isTagged := f.Tag.Lookup(tagKey)
		switch {
		case !isTagged, value.IsURLTag(tag):
			continue
		case tag != userTag:
			return fmt.Errorf(`%v.%s: unknown tag connect:%q: want "user", "raw" or "base64"`, args, f.Name, tag)
		case f.Type.Kind() != reflect.String || !f.IsExported():
			return fmt.Errorf(`%v.%s: the tag connect:"user" requires an exported string field`, args, f.Name)
		case d.HasUser():
			return fmt.Errorf(`%v.%s: only one field can have the tag connect:"user"`, args, f.Name)
		}
		d.userField, d.clientArgs = f.Index, d.args.WithoutField(f.Index[0])
	}
	return nil
}

// rejectNestedTags returns an error if t contains a field with tagKey in its tag, at any depth. Tags for URLs are harmless.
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
			if tag, isTagged := f.Tag.Lookup(tagKey); isTagged && !value.IsURLTag(tag) {
				return fmt.Errorf(`%v.%s: connect:"user" must be on a direct field of an argument struct without marshal methods`, t, f.Name)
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

// ClientArgs describes the arguments that a client supplies, which exclude the user field.
func (d *Declaration) ClientArgs() *value.Type { return d.clientArgs }

// Reencode is like Check, but sets the user field and returns the resulting command.
func (d *Declaration) Reencode(encodedArgs []byte, user string) ([]byte, error) {
	return d.encodeFrom(user, func(args reflect.Value) error { return d.args.ParseUntrusted(encodedArgs, args) })
}
