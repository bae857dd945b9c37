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

	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/statemachine"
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
	stage := apply.New(noopMachine{})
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
	if _, err := os.Stat(filepath.Join(data, "1")); !errors.Is(err, fs.ErrNotExist) || !strings.Contains(r.stderr, "move the directory away") {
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

// TestRestoreUsesNodeEnvironment checks that restore reads the cluster file and data directory from the same variables as a node.
func TestRestoreUsesNodeEnvironment(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file, data, config := filepath.Join(dir, "all.backup"), filepath.Join(dir, "data"), filepath.Join(dir, "shop.toml")
	restorable(t, file)
	expect(t, 0, "init", "127.0.0.1", "-o", config)
	cmd := exec.Command(proctest.Self(t), "restore", file, "--id", "1")
	cmd.Dir, cmd.Env = t.TempDir(), append(os.Environ(), "CONNECT_CONFIG="+config, "CONNECT_NODE_DATA="+data)
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	if _, err := os.Stat(filepath.Join(data, "wal")); err != nil {
		t.Error(err)
	}
}
