package main_test

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/state/adapter"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/wal"
)

// noopMachine is a state machine without a state.
type noopMachine struct{}

func (noopMachine) Apply(statemachine.Meta, []byte) ([]byte, error) { return nil, nil }
func (noopMachine) Query([]byte) ([]byte, error)                    { return nil, nil }
func (noopMachine) Snapshot(io.Writer) error                        { return nil }
func (noopMachine) Restore(io.Reader) error                         { return nil }

// restorable writes a backup from which a cluster can be restored.
func restorable(t *testing.T, path string) {
	t.Helper()
	var file, state bytes.Buffer
	at := backup.Position{Index: 9, Term: 2}
	stage := apply.New(adapter.New(noopMachine{}))
	stage.Init(apply.Position{Index: at.Index, Term: at.Term, Members: &raftpb.ConfState{Voters: []uint64{7}}}, nil)
	w, err := backup.NewWriter(&file, backup.Header{Cluster: "test", Member: 7, Taken: time.Now()})
	if err == nil {
		err = errors.Join(stage.Snapshot(&state), w.Begin(backup.Group{ID: 1, Position: at}))
	}
	if err == nil {
		_, err = w.Write(state.Bytes())
	}
	if err = errors.Join(err, w.Close(), os.WriteFile(path, file.Bytes(), 0o600)); err != nil {
		t.Fatal(err)
	}
}

// The last member's directory is not empty. The other members must not be written either, because their data would block the next
// attempt.
func TestRestoreWritesAllMembersOrNone(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file, data, config := filepath.Join(dir, "all.backup"), filepath.Join(dir, "data"), filepath.Join(dir, "cluster.toml")
	restorable(t, file)
	expect(t, 0, "init", "127.0.0.1", "127.0.0.1", "127.0.0.1", "-o", config)
	old := filepath.Join(data, "3", "wal")
	if err := errors.Join(os.MkdirAll(old, 0o700), os.WriteFile(filepath.Join(old, "lock"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	r := expect(t, 1, "restore", file, "--config", config, "--data", data)
	if _, err := os.Stat(filepath.Join(data, "1")); !errors.Is(err, fs.ErrNotExist) || !strings.Contains(r.stderr, "--move-aside") {
		t.Errorf("member 1 was written, or the error has no advice: %v, %s", err, r.stderr)
	}
	if err := os.Rename(filepath.Dir(old), filepath.Join(dir, "old")); err != nil {
		t.Fatal(err)
	}
	expect(t, 0, "restore", file, "--config", config, "--data", data)
}

// A restore of all members fails midway, because the last member's disk is missing. The members that were already restored must not
// block a retry.
func TestRestoreCanBeRetried(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file, data, config := filepath.Join(dir, "all.backup"), filepath.Join(dir, "data"), filepath.Join(dir, "cluster.toml")
	restorable(t, file)
	expect(t, 0, "init", "127.0.0.1", "127.0.0.1", "127.0.0.1", "-o", config)
	disk := filepath.Join(dir, "disk")
	if err := errors.Join(os.Mkdir(data, 0o700), os.Symlink(disk, filepath.Join(data, "3"))); err != nil {
		t.Fatal(err)
	}
	command := []string{"restore", file, "--config", config, "--data", data}
	expect(t, 1, command...)
	first := filepath.Join(data, "1", "wal")
	before, err := os.Stat(first)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(disk, 0o700); err != nil {
		t.Fatal(err)
	}
	expect(t, 0, command...)
	if after, err := os.Stat(first); err != nil || !os.SameFile(before, after) {
		t.Errorf("member 1, which may already be running, was rewritten: %v", err)
	}
	if _, err := os.Stat(filepath.Join(disk, "wal")); err != nil {
		t.Error(err)
	}
	if r := expect(t, 1, command...); !strings.Contains(r.stderr, "nothing was written") {
		t.Errorf("restore over a completed restore: stderr = %s", r.stderr)
	}
}

// TestRestoreUsesNodeEnvironment checks that restore reads the cluster file, ID and data directory from the same variables as a node.
func TestRestoreUsesNodeEnvironment(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file, data, config := filepath.Join(dir, "all.backup"), filepath.Join(dir, "data"), filepath.Join(dir, "shop.toml")
	restorable(t, file)
	expect(t, 0, "init", "127.0.0.1", "-o", config)
	cmd := exec.Command(proctest.Self(t), "restore", file)
	cmd.Dir = t.TempDir()
	cmd.Env = append(os.Environ(), "CONNECT_CONFIG="+config, "CONNECT_NODE_DATA="+data, "CONNECT_NODE_ID=1")
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	if _, err := os.Stat(filepath.Join(data, "wal")); err != nil {
		t.Error(err)
	}
}

func TestRestoreAndEmptyMoveOldDataAside(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file, data, config := filepath.Join(dir, "all.backup"), filepath.Join(dir, "data"), filepath.Join(dir, "cluster.toml")
	restorable(t, file)
	expect(t, 0, "init", "127.0.0.1", "--data", data, "-o", config)
	restore := func(code int, backup, attempt string) result {
		t.Helper()
		return expect(t, code, "restore", backup, "--config", config, "--id=1", "--move-aside", "--attempt", attempt)
	}
	generationOf := func(dir string) generation.ID {
		g, err := generation.Read(dir)
		must(err)
		return g
	}
	restore(0, file, "1")
	first := generationOf(data)

	running, err := wal.Lock(nil, filepath.Join(data, "wal"))
	must(err)
	refusals := restore(1, file, "2").stderr + expect(t, 1, "empty", data).stderr
	must(running.Close())
	if strings.Count(refusals, "a node is running") != 2 {
		t.Errorf("while the node runs: %s", refusals)
	}
	if r := restore(1, file, "1"); !strings.Contains(r.stderr, "higher --attempt") {
		t.Errorf("second restore of one generation: %s", r.stderr)
	}
	restore(2, file+".missing", "2")
	if r := expect(t, 2, "restore", file, "--config", config, "--move-aside"); !strings.Contains(r.stderr, "--id") {
		t.Errorf("without an ID: %s", r.stderr)
	}
	if generationOf(data) != first {
		t.Fatal("a failed command has changed the directory")
	}

	printed := restore(0, file, "2").stdout
	second := generationOf(data)
	old, _ := filepath.Glob(data + ".old-*")
	if len(old) != 1 || generationOf(old[0]) != first || second <= first || !strings.Contains(printed, old[0]) {
		t.Fatalf("got the old directories %q, and generation %s after %s: %s", old, second, first, printed)
	}

	kept := filepath.Join(dir, "kept")
	expect(t, 0, "empty", data, "--to", kept)
	expect(t, 0, "wal", "verify", kept)
	if generationOf(kept) != second || generationOf(data) != "" {
		t.Error("connect empty has not moved the generation")
	}
}
