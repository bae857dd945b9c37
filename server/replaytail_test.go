package server_test

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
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

func TestReplayOfACorruptLogRequiresAnIndex(t *testing.T) {
	onDirectory(t, func(d directory) {
		service := racks[rack, putArgs]()
		d.runs(service, putOne, touched, touched)
		segments, err := filepath.Glob(filepath.Join(d.cfg.Node.Data, "wal", "*.wal"))
		d.must(err)
		for _, segment := range segments {
			content, err := os.ReadFile(segment)
			d.must(err)
			d.must(os.WriteFile(segment, bytes.Replace(content, []byte("color"), []byte("Color"), 1), 0o600))
		}

		var out strings.Builder
		err = server.ReplayLog(&out, io.Discard, service, d.cfg.Node.Data, 1, "0", "", nil)
		if err == nil || out.Len() > 0 {
			d.Fatalf("got the error %v and the output %q, want only an error", err, &out)
		}

		_, intact, _ := strings.Cut(err.Error(), "--to ")
		d.must(server.ReplayLog(&out, io.Discard, service, d.cfg.Node.Data, 1, intact, "", nil))
		if want := "index " + intact + ","; !strings.Contains(out.String(), want) {
			d.Errorf("output = %q, want %q in it", &out, want)
		}
	})
}
