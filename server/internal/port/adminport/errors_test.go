package adminport

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/node"
)

// TestOutcomeOfAChangeThatHasBegun: what a change has asked for may be done after its end, unless the
// leader has said last that it is not.
func TestOutcomeOfAChangeThatHasBegun(t *testing.T) {
	for _, test := range []struct {
		err              error
		atOnce, hasBegun string
	}{
		{node.ErrNoQuorum, admin.NotDone, admin.NotDone},
		{node.ErrConflict, admin.NotDone, admin.NotDone},
		{node.ErrChangePending, admin.NotDone, admin.Unknown}, // perhaps this very change
		{fmt.Errorf("%w, last: %w", context.Canceled, node.ErrChangePending), admin.NotDone,
			admin.Unknown},
		{errors.Join(node.ErrClosed, node.ErrChangePending), admin.NotDone, admin.Unknown},
		{node.ErrRemoved, admin.NotDone, admin.Unknown}, // perhaps by this very change
		{node.ErrUnknown, admin.Unknown, admin.Unknown},
	} {
		for begun, want := range map[bool]string{false: test.atOnce, true: test.hasBegun} {
			e, _ := errorAndStatus(&node.ChangeError{Err: test.err, Begun: begun})
			if e.Outcome != want {
				t.Errorf("%v, begun %v: %s, want %s", test.err, begun, e.Outcome, want)
			}
		}
	}
}
