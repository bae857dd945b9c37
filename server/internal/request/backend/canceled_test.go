package backend

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/protocol/wire"
	_ "github.com/connectraft/connect/internal/test/envtest" // clears the user's settings
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
)

func TestFailureOfAWithdrawnCall(t *testing.T) {
	canceled := fmt.Errorf("%w: %w", node.ErrWithdrawn, context.Canceled)
	for _, c := range []struct {
		err    error
		status wire.Status
		code   string
	}{
		{canceled, wire.Closed, "CLOSED "},
		{fmt.Errorf("%w: %w", node.ErrWithdrawn, context.DeadlineExceeded), wire.Behind, "QUEUETIMEOUT "},
		{fmt.Errorf("%w: an earlier submission: %w", node.ErrUnknown, canceled), wire.Unknown, "UNKNOWN "},
	} {
		if f := failureOf(c.err, commands.Write, nil); f.Status != c.status || !strings.HasPrefix(f.Text, c.code) {
			t.Errorf("%v: %v %q, want %v %q", c.err, f.Status, f.Text, c.status, c.code)
		}
	}
}
