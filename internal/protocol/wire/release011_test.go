package wire_test

import (
	"testing"

	"github.com/connectraft/connect/internal/protocol/wire"
)

// The literals are the layout probe of release 0.11. Never change them.
func TestRelease011LayoutProbe(t *testing.T) {
	f := wire.Frame{Kind: wire.Read, Request: wire.Request{Group: 1<<64 - 1}, Payload: []byte("layoutpay")}
	if !f.IsLayoutProbe() || f.ProbedCommand() != "pay" {
		t.Errorf("%+v is not recognized as the layout probe of pay", f)
	}
}
