package drive

import (
	"log/slog"
	"math"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
)

// Raft logs IDs in hex, and in decimal within a configuration. Both become member IDs, and other large numbers are unchanged.
func TestRaftLoggerPrintsMemberIDs(t *testing.T) {
	var out strings.Builder
	l := raftLogger{slog.New(slog.NewTextHandler(&out, nil))}
	lowest, highest := replicaid.New(2, 0), replicaid.New(12, math.MaxUint64)
	l.Warningf("%x and %x, voters=(3 %d %d), index %d, limit %d", lowest, highest, lowest, highest, 1<<40, uint64(math.MaxUint64))
	if want := "2 and 12, voters=(3 2 12), index 1099511627776, limit 18446744073709551615"; !strings.Contains(out.String(), want) {
		t.Errorf("logged %q, want %q", out.String(), want)
	}
}
