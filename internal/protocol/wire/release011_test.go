package wire_test

import (
	"testing"

	"github.com/connectraft/connect/internal/protocol/wire"
)

// The literals are the layout probe of release 0.11. Never change them.
func TestRelease011LayoutProbe(t *testing.T) {
	f := wire.LayoutProbe(7, "pay")
	if f.Kind != wire.Read || f.Group != 1<<64-1 || string(f.Payload) != "layoutpay" || !f.IsLayoutProbe() {
		t.Errorf("got %+v, want a read of the last group with the payload layoutpay", f)
	}
}
