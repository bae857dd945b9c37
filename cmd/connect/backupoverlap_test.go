package main_test

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/operate/backup"
)

// timedBackup returns a backup that started at the given minute, with group 2 and then group 1 at the given indexes.
func timedBackup(cluster string, minute int, second, first uint64) []byte {
	var file bytes.Buffer
	w, err := backup.NewWriter(&file, backup.Header{Cluster: cluster, Member: 1, Taken: time.Date(2026, 1, 1, 0, minute, 0, 0, time.UTC)})
	must(err)
	must(errors.Join(w.Begin(backup.Group{ID: 2, Position: backup.Position{Index: second, Term: 1}}),
		w.Begin(backup.Group{ID: 1, Position: backup.Position{Index: first, Term: 1}}), w.Close()))
	return file.Bytes()
}

func TestSlowBackupKeepsANewerFile(t *testing.T) {
	t.Parallel()
	own, newer := timedBackup("test", 5, 10, 10), timedBackup("test", 6, 11, 11)
	for _, test := range []struct {
		name              string
		before, meanwhile []byte // the file at the start, and the one that another run writes
		isKept            bool
	}{
		{"newer", nil, newer, true},
		{"newer, in place of an earlier file", timedBackup("test", 1, 1, 1), newer, true},
		{"newer, of an idle cluster", nil, timedBackup("test", 6, 10, 10), true},
		{"newer, from a clock that is behind", nil, timedBackup("test", 4, 11, 11), true},
		{"newer, but captured the last group earlier", nil, timedBackup("test", 6, 11, 9), true},
		{"older", nil, timedBackup("test", 4, 10, 9), false},
		{"older, from a clock that is ahead", nil, timedBackup("test", 6, 9, 9), false},
		{"older, but captured the last group later", nil, timedBackup("test", 4, 9, 11), false},
		{"truncated", nil, newer[:len(newer)-1], false},
	} {
		t.Run(test.name, func(t *testing.T) {
			f, dir := newFake(t, 1, 1), t.TempDir()
			path := filepath.Join(dir, "all.backup")
			replace := func(content []byte) {
				if content != nil {
					must(errors.Join(os.WriteFile(path+".new", content, 0o600), os.Rename(path+".new", path)))
				}
			}
			replace(test.before)
			f.set(func() {
				f.backup = func(_ uint64, w io.Writer) {
					replace(test.meanwhile)
					_, _ = w.Write(own)
				}
			})
			r := expect(t, 0, "backup", "--output", path, "--json", "--admin", f.address(1))

			want := own
			if test.isKept {
				want = test.meanwhile
			}
			if got, err := os.ReadFile(path); !bytes.Equal(got, want) || strings.Contains(r.stderr, "newer backup") != test.isKept {
				t.Errorf("the file is as expected = %v (%v); stderr: %s", bytes.Equal(got, want), err, r.stderr)
			}
			type report struct{ SHA256 string }
			if stored := expect(t, 0, "backup", "verify", path, "--json"); decode[report](t, r.stdout) != decode[report](t, stored.stdout) {
				t.Errorf("the command reports %s, but the file is %s", r.stdout, stored.stdout)
			}
			if entries, err := os.ReadDir(dir); len(entries) != 1 {
				t.Errorf("the directory has %v, %v; want only the backup", entries, err)
			}
		})
	}
}
