package typecheck_test

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/connectraft/connect/internal/check/typecheck"
)

// The literal has the fields that release 0.13 added to the output of the flag -types. Never change it.
func TestRelease013Binary(t *testing.T) {
	const text = `{"commands":{"pay":{"identity_fields":[0,2]}},"foreign_types":["money.Amount"]}`

	var got typecheck.Binary
	if err := json.Unmarshal([]byte(text), &got); err != nil {
		t.Fatal(err)
	}
	if fields := got.Commands["pay"].IdentityFields; !slices.Equal(fields, []int{0, 2}) {
		t.Errorf("IdentityFields = %v, want [0 2]", fields)
	}
	if !slices.Equal(got.ForeignTypes, []string{"money.Amount"}) {
		t.Errorf("ForeignTypes = %q, want money.Amount", got.ForeignTypes)
	}
}
