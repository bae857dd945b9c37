package main_test

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/backup"
)

// smallBackup returns a backup of two groups, each with one data frame.
func smallBackup(t *testing.T) []byte {
	t.Helper()
	var file bytes.Buffer
	w, err := backup.NewWriter(&file, backup.Header{Cluster: "test", Member: 2})
	for _, id := range []uint64{2, 1} {
		_, written := io.WriteString(w, "")
		err = errors.Join(err, written, w.Begin(backup.Group{ID: id, Position: backup.Position{Index: 10 * id, Term: 1}}))
		_, written = io.WriteString(w, "the state")
		err = errors.Join(err, written)
	}
	if err = errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

// An interrupted transfer is retried on another member. The file gets its final name only when the backup is complete.
func TestBackupRetriesInterruptedTransfers(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	content := smallBackup(t)
	dir := t.TempDir()
	file := filepath.Join(dir, "all.backup")
	var contacted []uint64
	// truncateNext makes the given number of members truncate their responses. It returns the members contacted since the last call.
	truncateNext := func(members int) (before []uint64) {
		f.mu.Lock()
		defer f.mu.Unlock()
		before, contacted = contacted, nil
		f.backup = func(member uint64, w io.Writer) {
			if contacted = append(contacted, member); len(contacted) <= members {
				_, _ = w.Write(content[:len(content)*len(contacted)/4])
				return
			}
			_, _ = w.Write(content)
		}
		return before
	}
	truncateNext(2)
	expect(t, 0, "backup", "--output", file, "--admin", f.address(1))
	before := truncateNext(3)
	if b, err := os.ReadFile(file); err != nil || !bytes.Equal(b, content) || len(before) != 3 || before[2] != 1 {
		t.Errorf("the file has %d bytes, %v, want %d; contacted %v, want leader 1 last", len(b), err,
			len(content), before)
	}

	r := expect(t, 1, "backup", "--output", file, "--admin", f.address(1))
	if !strings.Contains(r.stderr, "member 3") {
		t.Errorf("stderr = %q, want each member's error", r.stderr)
	}
	entries, err := os.ReadDir(dir)
	if b, _ := os.ReadFile(file); err != nil || !bytes.Equal(b, content) || len(entries) != 1 {
		t.Errorf("the previous backup has %d bytes, want %d; ReadDir = %v, %v", len(b), len(content), entries, err)
	}

	truncateNext(0)
	r = expect(t, 0, "backup", "--admin", f.address(1))
	if r.stdout != string(content) || !strings.Contains(r.stderr, "intact") || strings.Contains(r.stderr, "warning") {
		t.Errorf("standard output has %d bytes, want %d; stderr has %q", len(r.stdout), len(content), r.stderr)
	}
	notes := filepath.Join(dir, "notes")
	if err := os.WriteFile(notes, []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	expect(t, 1, "backup", "--output", notes, "--admin", f.address(1))
	if b, err := os.ReadFile(notes); string(b) != "mine" {
		t.Errorf("an unrelated file was overwritten: %q, %v", b, err)
	}
}

// Members of the old generation restart after a recovery. They still serve the old state, so the backup must come from the recovered
// cluster.
func TestBackupUsesLatestGeneration(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	content := smallBackup(t)
	var contacted []uint64
	f.set(func() {
		f.nodes[1].generation = "20261222063105-0123456789abcdef"
		f.backup = func(member uint64, w io.Writer) {
			contacted = append(contacted, member)
			_, _ = w.Write(content)
		}
	})
	file := filepath.Join(t.TempDir(), "all.backup")
	r := expect(t, 0, "backup", "--output", file, "--admin", f.address(2))
	if want := "warning: this backup does not include writes to members 2 3,"; !strings.Contains(r.stderr, want) {
		t.Errorf("stderr = %q, want %q", r.stderr, want)
	}
	if !slices.Equal(contacted, []uint64{1}) {
		t.Errorf("contacted members %v, want only member 1, which has the latest generation", contacted)
	}
}

// Package backup tests every bit flip and truncation. This test checks that restoring a corrupted backup creates no files.
func TestCorruptedBackupIsRejected(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file, data, config := filepath.Join(dir, "all.backup"), filepath.Join(dir, "data"), filepath.Join(dir, "cluster.toml")
	expect(t, 0, "init", "127.0.0.1", "-o", config)
	content := smallBackup(t)
	flipped := func(at int) []byte {
		b := bytes.Clone(content)
		b[at] ^= 4
		return b
	}
	for _, test := range []struct {
		name string
		file []byte
		code int
	}{
		{"a flipped bit in the header", flipped(30), 1},
		{"a flipped bit in the state", flipped(bytes.Index(content, []byte("the state"))), 1},
		{"a flipped bit in the trailer", flipped(len(content) - 10), 1},
		{"a missing last byte", content[:len(content)-1], 1},
		{"a missing half", content[:len(content)/2], 1},
		{"a truncated header", content[:10], 1},
		{"an empty file", nil, 2},
		{"another file type", []byte("[cluster]\n"), 2},
	} {
		if err := os.WriteFile(file, test.file, 0o600); err != nil {
			t.Fatal(err)
		}
		t.Log(test.name, expect(t, test.code, "backup", "verify", file).stderr)
		expect(t, test.code, "restore", file, "--config", config, "--data", data)
		if _, err := os.Stat(data); !errors.Is(err, os.ErrNotExist) {
			t.Fatalf("%s: Stat(data directory) = %v, want ErrNotExist", test.name, err)
		}
	}
}

// TestVerifyCorruptedLogBackup truncates the last file of a directory, and follows the advice in the error message.
func TestVerifyCorruptedLogBackup(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	last := filepath.Join(dir, backup.FileName(2, false))
	restorable(t, filepath.Join(dir, backup.FileName(1, true)))
	if err := os.WriteFile(last, smallBackup(t)[:50], 0o600); err != nil {
		t.Fatal(err)
	}
	if r := expect(t, 1, "backup", "verify", dir); !strings.Contains(r.stderr, "copy the directory, omitting this file") {
		t.Errorf("stderr has no repair advice: %s", r.stderr)
	}
	if err := os.Remove(last); err != nil {
		t.Fatal(err)
	}
	expect(t, 0, "backup", "verify", dir)
}
