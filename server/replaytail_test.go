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
func TestReplayWarnsOfEntriesAfterTheCommitIndex(t *testing.T) {
	onDirectory(t, func(d directory) {
		service, crashed, last := racks[rack, putArgs](), d.TempDir(), uint64(0)
		d.runs(service, putOne, func(_ *testing.T, s *server.Server) {
			last = s.Node().Group(1).Status().LastIndex
			d.must(os.CopyFS(crashed, os.DirFS(d.cfg.Node.Data)))
		})

		var warnings strings.Builder
		d.must(server.ReplayLog(io.Discard, &warnings, service, crashed, 1, "0", "", nil))
		if want := fmt.Sprint("--to ", last); !strings.Contains(warnings.String(), want) {
			d.Errorf("warnings = %q, want %q in them", &warnings, want)
		}

		warnings.Reset()
		d.must(server.ReplayLog(io.Discard, &warnings, service, crashed, 1, fmt.Sprint(last), "", nil))
		if warnings.Len() > 0 {
			d.Errorf("replay to the last index: warnings = %q, want none", &warnings)
		}
	})
}
