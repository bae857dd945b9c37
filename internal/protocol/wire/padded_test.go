package wire_test

import (
	"testing"

	"github.com/connectraft/connect/internal/protocol/wire"
)

// Releases 0.3 to 0.13 log a write to database 1 with a redundant zero byte in its count. A decoder
// without that special case would accept the same bytes, and apply them to database 0.
func TestPaddedCountMeansDatabase1(t *testing.T) {
	setting, name, args, err := wire.ParseCommand([]byte("\x01\x03set\x82\x00\x01k\x01v"))
	if err != nil || setting.Database != 1 || string(name) != "set" || len(args) != 2 {
		t.Errorf("got %s %q in database %d, %v; want set k v in database 1",
			name, args, setting.Database, err)
	}
}
