package main

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/proctest"
)

// outputBuffer collects a process's output. It is safe for concurrent use.
type outputBuffer struct {
	mu     sync.Mutex
	output bytes.Buffer
}

func (w *outputBuffer) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.output.Write(p)
}

func (w *outputBuffer) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.output.String()
}

// backedUpIndex returns the last index of a group that a backup directory contains.
func backedUpIndex(t *testing.T, o *proctest.Operator, dir string, group uint64) uint64 {
	t.Helper()
	code, output := o.Try("backup verify --json", dir)
	var report struct {
		Groups []struct{ Group, Index uint64 }
	}
	if code != 0 {
		return 0 // there is no full backup yet, or a file was replaced concurrently
	}
	if err := json.Unmarshal([]byte(output), &report); err != nil {
		t.Fatal(err)
	}
	for _, g := range report.Groups {
		if g.Group == group {
			return g.Index
		}
	}
	return 0
}

// A continuous backup survives the loss of its source member, and the truncation of entries that it has not copied yet. Then every
// node is killed while a client writes. The restored cluster must have all writes up to shortly before the kill.
func TestFollowAndRestore(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	o := proctest.NewOperator(t, "../../cmd/connect")
	c := proctest.New(t, proctest.Self(t), 3, "[snapshot]\nentries = 200\nbytes = '16KiB'\n") // bytes limits the log retained for a backup
	c.StartAll()
	c.Ready()
	dir := filepath.Join(c.Dir, "backups")
	var output outputBuffer
	follower := exec.Command(o.Binary, "backup", "--follow", dir, "--config", c.Config)
	follower.Stdout, follower.Stderr = &output, &output
	if err := follower.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- follower.Wait() }()
	t.Cleanup(func() { _ = follower.Process.Kill() })
	writer := startIncrementer(t, c)
	awaitBackup := func() {
		t.Helper()
		var applied uint64
		for _, n := range c.Nodes {
			if s, ok := n.Status(); ok {
				applied = max(applied, s.Applied)
			}
		}
		c.Await("the backup has caught up", func() bool {
			return backedUpIndex(t, o, dir, 1) >= applied
		})
	}
	awaitBackup()
	o.Run("group create 2 --admin", c.Nodes[0].Admin) // the log entry that creates the group lists the members from before the restore
	in(t, c.Nodes[0], 2, "set name second")
	c.Await("the directory has the new group", func() bool { return backedUpIndex(t, o, dir, 2) >= 3 })

	c.Kill(c.Nodes[2])
	awaitBackup()
	c.Start(c.Nodes[2])

	if err := follower.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	stopped := backedUpIndex(t, o, dir, 1)
	c.Await("every log is truncated past the backup", func() bool {
		for _, n := range c.Nodes {
			if s, ok := n.Status(); !ok || s.FirstIndex <= stopped+2 {
				return false
			}
		}
		return true
	})
	if err := follower.Process.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	awaitBackup()
	if !strings.Contains(output.String(), "is no longer available") {
		t.Errorf("the output does not report the gap in the log: %s", &output)
	}

	acknowledged, at := writer.last.Load(), time.Now()
	awaitBackup()
	for _, n := range c.Nodes {
		c.Kill(n)
	}
	before, killed := writer.last.Load(), time.Now()
	if err := follower.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; err != nil {
		t.Errorf("backup --follow exited with %v: %s", err, &output)
	}
	writer.cancel() // the in-flight command continues on the new cluster
	c.Restore(o, dir)
	writer.stop(t)
	restored := writer.last.Load() - 1
	t.Logf("%d of %d writes were restored; those of the last %v may be missing\n%s", restored, before, killed.Sub(at), &output)
	if got := in(t, c.Nodes[0], 2, "strlen name")[0]; got != ":6" {
		t.Errorf("new group: strlen name = %s, want 6", got)
	}
	if restored < acknowledged {
		t.Errorf("restored %d writes, want at least %d", restored, acknowledged)
	}
}

// All data directories are lost, so the nodes bootstrap an empty cluster with the same ID. Neither backup --follow nor a backup to the
// same file may overwrite the old cluster's backups.
func TestNewClusterDoesNotOverwriteBackups(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	o := proctest.NewOperator(t, "../../cmd/connect")
	c := proctest.New(t, proctest.Self(t), 3, "")
	c.StartAll()
	c.Ready()
	in(t, c.Nodes[0], 1, "set name first")
	dir, file := filepath.Join(c.Dir, "backups"), filepath.Join(c.Dir, "all.backup")
	o.Run("backup --output", file, "--config", c.Config)
	var output outputBuffer
	follower := exec.Command(o.Binary, "backup", "--follow", dir, "--whole", "1s", "--config", c.Config)
	follower.Stdout, follower.Stderr = &output, &output
	if err := follower.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = follower.Process.Kill() })
	c.Await("a full backup exists", func() bool { return backedUpIndex(t, o, dir, 1) > 0 })

	for _, n := range c.Nodes {
		c.Kill(n)
	}
	for _, n := range c.Nodes {
		if err := os.RemoveAll(n.Dir); err != nil {
			t.Fatal(err)
		}
	}
	c.StartAll()
	c.Ready()
	ended := make(chan error, 1)
	go func() { ended <- follower.Wait() }()
	c.Await("the follower rejects the new cluster", func() bool { return len(ended) > 0 })
	if err := <-ended; proctest.ExitCode(err) != 1 || !strings.Contains(output.String(), "bootstrapped again") {
		t.Errorf("backup --follow exited with %v: %s", err, &output)
	}
	if code, output := o.Try("backup --output", file, "--config", c.Config); code != 1 || !strings.Contains(output, "bootstrapped again") {
		t.Errorf("backup of the new cluster: exit code %d, want 1: %s", code, output)
	}
	for _, backup := range []string{file, dir} {
		c.Restore(o, backup)
		if got := in(t, c.Nodes[0], 1, "strlen name")[0]; got != ":5" {
			t.Errorf("restored from %s: strlen name = %s, want 5", backup, got)
		}
	}
}

// The cluster bootstraps again with different member IDs, as it would with a new cluster file.
func TestNewMemberIDsDoNotOverwriteBackup(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	o := proctest.NewOperator(t, "../../cmd/connect")
	c := proctest.New(t, proctest.Self(t), 1, "")
	n := c.Nodes[0]
	c.StartAll()
	c.Ready()
	for range 10 {
		in(t, n, 1, "set name first")
	}
	file := filepath.Join(c.Dir, "all.backup")
	o.Run("backup --output", file, "--config", c.Config)
	c.Kill(n)
	c.Become(n, 2)
	n.Join = false
	c.Add(0) // rewrites the cluster file
	c.StartAll()
	c.Ready()
	if code, output := o.Try("backup --output", file, "--config", c.Config); code != 1 || !strings.Contains(output, "bootstrapped again") {
		t.Errorf("backup of the new cluster: exit code %d, want 1: %s", code, output)
	}
}
