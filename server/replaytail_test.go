package server_test

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/connectraft/connect/server"
)

// The commit index is stored only with the next entry, so after a crash it precedes the last acknowledged write.
func TestReplayAppliesEntriesAfterTheCommitIndex(t *testing.T) {
	onDirectory(t, func(d directory) {
		service, crashed, last := racks[rack, putArgs](), d.TempDir(), uint64(0)
		d.runs(service, putOne, func(_ *testing.T, s *server.Server) {
			last = s.Node().Group(1).Status().LastIndex
			d.must(os.CopyFS(crashed, os.DirFS(d.cfg.Node.Data)))
		})

		var out, warnings strings.Builder
		d.must(server.ReplayLog(&out, &warnings, service, crashed, 1, "0", "", nil))
		if want := fmt.Sprintf("index %d,", last); !strings.Contains(out.String(), want) {
			d.Errorf("output = %q, want %q in it", &out, want)
		}
		_, committed, isWarned := strings.Cut(strings.TrimSpace(warnings.String()), "--to ")
		if !isWarned {
			d.Fatalf("warnings = %q, want the commit index", &warnings)
		}

		warnings.Reset()
		d.must(server.ReplayLog(io.Discard, &warnings, service, crashed, 1, committed, "", nil))
		if warnings.Len() > 0 {
			d.Errorf("replay to the commit index: warnings = %q, want none", &warnings)
		}
	})
}
