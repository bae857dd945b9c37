package typed

import (
	"cmp"
	"encoding/json"
	"fmt"

	"github.com/connectraft/connect/internal/state/typediff"
	"github.com/connectraft/connect/internal/state/value"
)

// layouts is the decoded result of Declaration.Layouts.
type layouts struct {
	Args     value.Layout `json:"args"`
	Response value.Layout `json:"response"`
}

func (d *Declaration) encodeLayouts() string {
	encoded, _ := json.Marshal(layouts{d.args.Layout(), d.response.Layout()}) // cannot fail
	return string(encoded)
}

// CheckLayouts returns an error in RESP form if a caller's types have a field at another position
// than the service's declaration d. It accepts "", which stands for unknown types.
func (d *Declaration) CheckLayouts(encoded string) error {
	if encoded == "" || encoded == d.Layouts() {
		return nil
	}

	var caller layouts
	err := json.Unmarshal([]byte(encoded), &caller)
	if err = cmp.Or(err, caller.Args.Validate(), caller.Response.Validate()); err != nil {
		return fmt.Errorf("ERR the client's description of the types of '%s' is invalid: %w", d.Name, err)
	}

	move := cmp.Or(typediff.FindMove(caller.Args, d.args.Layout()),
		typediff.FindMove(caller.Response, d.response.Layout()))
	if move == nil {
		return nil
	}
	return fmt.Errorf("ERR the field %s of '%s' has another position in the client's type, %s, "+
		"than in the service's, %s; not applied, import the service's type, or copy its fields in order",
		move.Path, d.Name, move.Stored, move.Now)
}
