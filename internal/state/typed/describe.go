package typed

import (
	"fmt"
	"reflect"

	"github.com/connectraft/connect/internal/state/value"
)

// Response describes the type of the command's response.
func (d *Declaration) Response() *value.Type { return d.response }

// Describe formats an encoded command as its name followed by its arguments in JSON.
func (d *Declaration) Describe(command []byte) string {
	_, args, err := Split(command)
	v := reflect.New(d.args.Go()).Elem()
	if err == nil {
		err = d.args.Parse(args, v)
	}
	if err != nil {
		return fmt.Sprintf("%s %x", d.Name, command)
	}
	return d.Name + " " + string(d.argsForm.AppendJSON(nil, v))
}

// DescribeResponse formats an encoded response for display.
func (d *Declaration) DescribeResponse(response []byte) string {
	text, failure, err := d.JSON(response)
	switch {
	case err != nil:
		return fmt.Sprintf("%x", response)
	case failure != nil:
		return failure.Code + " " + failure.Text
	}
	return string(text)
}
