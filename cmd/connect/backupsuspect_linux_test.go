package main_test

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/system/warnings"
)

func TestSuspectBackupNamesTheLastCleanOne(t *testing.T) {
	t.Parallel()
	content, f := restorableContent(t), newFake(t, 1, 1)
	f.set(func() { f.backup = func(_ uint64, w io.Writer) { _, _ = w.Write(content) } })
	f.nodes[1].editStatus(t, func(s *admin.Status) {
		s.WarningDetails = []warnings.Warning{warnings.RejectedSnapshot.New(rejectedSnapshot)}
	})
	config := filepath.Join(t.TempDir(), "cluster.toml")
	must(os.WriteFile(config, []byte("[cluster]\nid = 'test'\n[[member]]\nid = 1\n"+
		"peer = '127.0.0.1:7101'\nclient = '127.0.0.1:7001'\nadmin = '127.0.0.1:7201'\n"), 0o600))

	check := func(path, clean string, taken result) {
		t.Helper()
		if got, err := os.ReadFile(clean); !bytes.Equal(got, content) {
			t.Errorf("%s is not the clean backup: %v", clean, err)
		}
		verified := expect(t, 0, "backup", "verify", "--json", path)
		if got := decode[backup.Header](t, verified.stdout).Suspect; got != "rejected-snapshot" {
			t.Errorf("verify reports the suspicion %q", got)
		}
		restored := expect(t, 0, "restore", path, "--config", config, "--data", t.TempDir())
		for _, r := range []result{taken, verified, restored} {
			if want := "the last clean backup is " + clean + "\n"; !strings.Contains(r.stderr, want) {
				t.Errorf("want %q in: %s", want, r.stderr)
			}
		}
	}

	parent, err := filepath.EvalSymlinks(t.TempDir()) // earlier backups are kept next to a link's target
	must(err)
	file := filepath.Join(parent, "nightly.backup")
	must(os.WriteFile(file, content, 0o600))
	expect(t, 0, "backup", "--output", file, "--admin", f.address(1))
	check(file, file+".clean", expect(t, 0, "backup", "--output", file, "--admin", f.address(1)))

	dir := t.TempDir()
	first := filepath.Join(dir, backup.FileName(1, true))
	must(os.WriteFile(first, content, 0o600))
	must(os.WriteFile(filepath.Join(dir, "keep"), []byte("7d"), 0o600)) // a shorter period forces a full backup
	check(dir, first, connectUntilSaid(t, "SUSPECT", "backup", "--follow", dir, "--keep", "0", "--admin", f.address(1)))
}
