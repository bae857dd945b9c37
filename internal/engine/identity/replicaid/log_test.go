package replicaid_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
)

func TestLoggerPrintsMemberIDs(t *testing.T) {
	var out strings.Builder
	plain, id := replicaid.Logger(slog.New(slog.NewTextHandler(&out, nil))), replicaid.New(2, 1<<20)
	for prefix, l := range map[string]*slog.Logger{"": plain, "group=7 ": plain.With("group", 7), "raft.": plain.WithGroup("raft")} {
		for _, c := range []struct {
			key         string
			value, want any
		}{{"peer", id, 2}, {"leader", id, 2}, {"from", uint64(70_000), 70_000}, {"to", "learner", "learner"}, {"index", id, id}} {
			out.Reset()
			l.Info("line", c.key, c.value)
			if want := fmt.Sprintf("msg=line %s%s=%v\n", prefix, c.key, c.want); !strings.HasSuffix(out.String(), want) {
				t.Errorf("log line = %q, want suffix %q", out.String(), want)
			}
		}
	}
}
