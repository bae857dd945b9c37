package main_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/state/adapter"
	"github.com/connectraft/connect/internal/test/fulltest"
)

// followedFile writes a file as backup --follow does, using number as the hour of its timestamp. It contains each group's state at the
// given index; index 0 marks the group's log as lost.
func followedFile(t *testing.T, dir string, number uint64, indexes map[uint64]uint64) string {
	t.Helper()
	var file bytes.Buffer
	w, err := backup.NewWriter(&file, backup.Header{Cluster: "test", Member: 7,
		Taken: time.Date(2026, 3, 1, int(number), 0, 0, 0, time.UTC)})
	if err != nil {
		t.Fatal(err)
	}
	for group, index := range indexes {
		if index == 0 {
			err = errors.Join(err, w.Begin(backup.Group{ID: group}))
			continue
		}
		stage := apply.New(adapter.New(noopMachine{}))
		stage.Init(apply.Position{Index: index, Term: 2, Members: &raftpb.ConfState{Voters: []uint64{7}}}, nil)
		err = errors.Join(err, w.Begin(backup.Group{ID: group, Position: backup.Position{Index: index, Term: 2}}), stage.Snapshot(w))
	}
	path := filepath.Join(dir, backup.FileName(number, number == 1))
	if err = errors.Join(err, w.Close(), os.WriteFile(path, file.Bytes(), 0o600)); err != nil {
		t.Fatal(err)
	}
	return path
}

// The log of group 2 is lost at 03:00, while group 1 continues. No command may report the state as newer than it is.
func TestLostLogLimitsReportedTime(t *testing.T) {
	t.Parallel()
	const two, four, five = "2026-03-01T02:00:00Z", "2026-03-01T04:00:00Z", "2026-03-01T05:00:00Z"
	dir, config := t.TempDir(), filepath.Join(t.TempDir(), "cluster.toml")
	expect(t, 0, "init", "127.0.0.1", "-o", config)
	restore := func() string { return expect(t, 0, "restore", dir, "--config", config, "--data", t.TempDir()).stdout }
	checkContains := func(text string, parts ...string) {
		t.Helper()
		for _, part := range parts {
			if !strings.Contains(text, part) {
				t.Errorf("want %q in:\n%s", part, text)
			}
		}
	}
	followedFile(t, dir, 1, map[uint64]uint64{1: 10, 2: 20})
	followedFile(t, dir, 2, map[uint64]uint64{2: 21})
	followedFile(t, dir, 3, map[uint64]uint64{2: 0})
	followedFile(t, dir, 4, map[uint64]uint64{1: 11})
	checkContains(restore(), "restored the state as of "+two, "group 2 ends at index 21, as of "+two+": later writes are missing",
		"the other groups are as of "+four)
	checkContains(expect(t, 0, "backup", "verify", dir).stdout, "as of "+two)
	checkContains(expect(t, 0, "backup", "verify", "--json", dir).stdout, `"as_of":"`+two, `"last":"`+four)

	if err := os.Truncate(followedFile(t, dir, 5, map[uint64]uint64{2: 30}), 100); err != nil {
		t.Fatal(err)
	}
	checkContains(expect(t, 1, "backup", "verify", dir).stderr, "cover writes up to "+two)

	followedFile(t, dir, 5, map[uint64]uint64{2: 30})
	if printed := restore(); strings.Contains(printed, "lost") || !strings.Contains(printed, "restored the state as of "+five) {
		t.Errorf("a later file contains the group's state, but restore printed:\n%s", printed)
	}
}

func TestDirectoryWithAGapIsRejected(t *testing.T) {
	t.Parallel()
	config := filepath.Join(t.TempDir(), "cluster.toml")
	expect(t, 0, "init", "127.0.0.1", "-o", config)
	for name, missing := range map[string]string{"full backup": "0000000002.whole", "middle log": "0000000003.log"} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			followedFile(t, dir, 1, map[uint64]uint64{1: 10, 2: 10})
			must(os.Rename(followedFile(t, dir, 2, map[uint64]uint64{1: 10, 2: 11}), filepath.Join(dir, backup.FileName(2, true))))
			followedFile(t, dir, 3, map[uint64]uint64{2: 12})
			followedFile(t, dir, 4, map[uint64]uint64{1: 11})
			checked, err := backup.Checked(backup.Header{Cluster: "test", Taken: time.Now(), Base: 2, Logs: 2}, 4)
			must(errors.Join(err, os.WriteFile(filepath.Join(dir, backup.CheckedName), checked, 0o600)))
			expect(t, 0, "backup", "verify", dir, "--age-only")

			must(os.Remove(filepath.Join(dir, missing)))
			restore := []string{"restore", dir, "--config", config, "--data", t.TempDir()}
			for _, command := range [][]string{{"backup", "verify", dir}, {"backup", "verify", dir, "--age-only"}, restore} {
				if output := expect(t, 1, command...).stderr; !strings.Contains(output, "INCOMPLETE") {
					t.Errorf("%v: %s", command, output)
				}
			}
			must(os.Remove(filepath.Join(dir, backup.CheckedName)))
			expect(t, 0, restore...)
		})
	}
}

// A file that only marks a log as lost contains no state, so it cannot be restored.
func TestRestoreRejectsLostLogMarker(t *testing.T) {
	t.Parallel()
	file, config := followedFile(t, t.TempDir(), 2, map[uint64]uint64{1: 0}), filepath.Join(t.TempDir(), "cluster.toml")
	expect(t, 0, "init", "127.0.0.1", "-o", config)
	if printed := expect(t, 0, "backup", "verify", file).stdout; !strings.Contains(printed, "lost") {
		t.Errorf("verify printed:\n%s", printed)
	}
	if printed := expect(t, 1, "restore", file, "--config", config, "--data", t.TempDir()).stderr; !strings.Contains(printed, "does not contain group 1") {
		t.Errorf("restore printed:\n%s", printed)
	}
}

// writeLog writes a log backup with one empty entry, taken at the hour of its number.
func writeLog(dir string, number, previous, group, index uint64) {
	var sent, stored bytes.Buffer
	w, err := backup.NewWriter(&sent, backup.Header{Cluster: "test", Taken: time.Date(2026, 3, 1, int(number), 0, 0, 0, time.UTC)})
	must(err)
	g := backup.Group{ID: group, After: backup.Position{Index: index - 1, Term: 2}, Position: backup.Position{Index: index, Term: 2}}
	must(errors.Join(w.Begin(g), w.Entry(2, nil), w.Close()))
	_, err = backup.Save(&stored, &sent, previous, "", nil)
	must(errors.Join(err, os.WriteFile(filepath.Join(dir, backup.FileName(number, false)), stored.Bytes(), 0o600)))
}

func TestBackupGapDetectionWithoutCheckedFile(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	config := filepath.Join(t.TempDir(), "cluster.toml")
	expect(t, 0, "init", "127.0.0.1", "-o", config)
	for _, test := range []struct {
		name            string
		previous, index uint64 // the predecessor and entry index of file 4; file 3 does not exist
		command, want   string
		code            int
	}{
		{"failed full backup", 2, 11, "restore", "as of 2026-03-01T04", 0},
		{"missing log", 3, 11, "backup verify", "is INCOMPLETE", 1},
		{"missing log", 3, 11, "backup verify --age-only", "is INCOMPLETE", 1},
		{"missing log", 3, 11, "backup verify --allow-gaps", "is INCOMPLETE", 0},
		{"missing log", 3, 11, "restore", "is INCOMPLETE", 1},
		{"missing log", 3, 11, "restore --allow-gaps", "as of 2026-03-01T02", 0},
		{"missing log", 3, 11, "restore --until 2026-03-01T02:00:00Z", "restored", 0},
		{"missing log", 3, 11, "restore --until 2026-03-01T04:00:00Z", "does not cover", 1},
		{"missing log", 3, 11, "restore --until 2026-03-01T04:00:00Z --allow-gaps", "INCOMPLETE", 0},
		{"missing entries", 3, 12, "restore --allow-gaps", "group 2 ends at index 10", 0},
		{"release 0.6", 0, 11, "backup verify", "may be INCOMPLETE", 0},
		{"release 0.6", 0, 11, "restore --until 2026-03-01T04:00:00Z", "may be INCOMPLETE", 0},
	} {
		t.Run(test.name, func(t *testing.T) {
			dir := t.TempDir()
			followedFile(t, dir, 1, map[uint64]uint64{1: 10, 2: 10})
			writeLog(dir, 2, 1, 1, 11)
			writeLog(dir, 4, test.previous, 2, test.index)
			args := append(strings.Fields(test.command), dir)
			if args[0] == "restore" {
				args = append(args, "--config", config, "--data", t.TempDir())
			}
			if got := expect(t, test.code, args...); !strings.Contains(got.stdout+got.stderr, test.want) {
				t.Errorf("%s: want %q in %s%s", test.command, test.want, got.stdout, got.stderr)
			}
		})
	}
}
