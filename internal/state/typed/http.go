package typed

import (
	"bytes"
	"errors"
	"reflect"
	"slices"

	"github.com/connectraft/connect/internal/state/jsonform"
)

// JSONErr returns an error if the types of a valid command have no safe JSON form. The other
// methods in this file require that it returns nil.
func (d *Declaration) JSONErr() error {
	_, argsErr := d.httpArgs()
	_, responseErr := d.httpResponse()
	return errors.Join(argsErr, responseErr)
}

// HTTPResponse is like Response, for HTTP clients.
func (d *Declaration) HTTPResponse() *jsonform.Type {
	form, _ := d.httpResponse()
	return form
}

// NeedsBody reports whether the command is a write with an argument that HTTP clients can set.
// curl sends an empty body if its file is missing, and zero arguments may mean "all keys".
func (d *Declaration) NeedsBody() bool {
	form, _ := d.httpArgs()
	return !d.IsRead && form.HasInput(slices.Concat(d.userField, d.rolesField))
}

// EncodeJSON encodes a command from JSON arguments.
func (d *Declaration) EncodeJSON(src []byte, caller Identity) ([]byte, error) {
	return d.encodeFrom(caller, func(args reflect.Value) error {
		if len(bytes.TrimSpace(src)) == 0 && d.NeedsBody() {
			return errors.New("the body is empty: want the arguments as JSON")
		}
		form, _ := d.httpArgs()
		return form.ParseJSON(src, args)
	})
}

// EncodeQuery encodes a command from URL query parameters.
func (d *Declaration) EncodeQuery(fields map[string][]string, caller Identity) ([]byte, error) {
	return d.encodeFrom(caller, func(args reflect.Value) error {
		form, _ := d.httpArgs()
		return form.ParseFields(fields, args)
	})
}
