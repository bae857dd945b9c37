package typed_test

import (
	"reflect"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/state/typed"
)

func TestCheckLayoutsRejectsInvalidDescriptions(t *testing.T) {
	d := typed.Declare("pay", false, reflect.TypeFor[struct{ From, To string }](), reflect.TypeFor[int]())
	for _, encoded := range []string{
		"{",
		"{}",
		`{"args":[{"form":"struct","fields":["From"],"of":[7]}],"response":[{"form":"bool"}]}`,
	} {
		if err := d.CheckLayouts(encoded); err == nil || !strings.Contains(err.Error(), "invalid") {
			t.Errorf("%s: got %v, want it rejected as invalid", encoded, err)
		}
	}
}
