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

// smallBackup makes a backup of two groups, each with a frame of data.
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

// A file gets its name when the backup is whole: from whichever member, and never a part of one.
func TestBackupFromMembersThatBreakOff(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	whole := smallBackup(t)
	dir := t.TempDir()
	file := filepath.Join(dir, "all.backup")
	var asked []uint64
	// breakOff has the next members that are asked break off, so many of them, and returns who was asked before.
	breakOff := func(members int) (before []uint64) {
		f.mu.Lock()
		defer f.mu.Unlock()
		before, asked = asked, nil
		f.backup = func(member uint64, w io.Writer) {
			if asked = append(asked, member); len(asked) <= members {
				_, _ = w.Write(whole[:len(whole)*len(asked)/4])
				return
			}
			_, _ = w.Write(whole)
		}
		return before
	}
	breakOff(2)
	expect(t, 0, "backup", "--output", file, "--admin", f.address(1))
	before := breakOff(3)
	if b, err := os.ReadFile(file); err != nil || !bytes.Equal(b, whole) || len(before) != 3 || before[2] != 1 {
		t.Errorf("the file has %d bytes, %v, want %d; asked were %v, want the leader, 1, as the last one", len(b), err,
			len(whole), before)
	}

	r := expect(t, 1, "backup", "--output", file, "--admin", f.address(1))
	if !strings.Contains(r.stderr, "member 3") {
		t.Errorf("it says %q, want what each member did", r.stderr)
	}
	entries, err := os.ReadDir(dir)
	if b, _ := os.ReadFile(file); err != nil || !bytes.Equal(b, whole) || len(entries) != 1 {
		t.Errorf("the backup before has %d bytes, want %d, beside %v, %v", len(b), len(whole), entries, err)
	}

	breakOff(0)
	r = expect(t, 0, "backup", "--admin", f.address(1))
	if r.stdout != string(whole) || !strings.Contains(r.stderr, "intact") || strings.Contains(r.stderr, "warning") {
		t.Errorf("standard output has %d bytes, want %d; stderr has %q", len(r.stdout), len(whole), r.stderr)
	}
	notes := filepath.Join(dir, "notes")
	if err := os.WriteFile(notes, []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	expect(t, 1, "backup", "--output", notes, "--admin", f.address(1))
	if b, err := os.ReadFile(notes); string(b) != "mine" {
		t.Errorf("a file that is no backup has %q now, %v", b, err)
	}
}

// TestBackupIsOfTheLatestGeneration has members of the old generation come back after a recovery. They still serve the old
// state, so the backup must come from the recovered cluster.
func TestBackupIsOfTheLatestGeneration(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	whole := smallBackup(t)
	var asked []uint64
	f.set(func() {
		f.nodes[1].generation = "20261222063105-0123456789abcdef"
		f.backup = func(member uint64, w io.Writer) {
			asked = append(asked, member)
			_, _ = w.Write(whole)
		}
	})
	file := filepath.Join(t.TempDir(), "all.backup")
	r := expect(t, 0, "backup", "--output", file, "--admin", f.address(2))
	if want := "warning: this backup does not include writes to members 2 3,"; !strings.Contains(r.stderr, want) {
		t.Errorf("it says %q, want %q", r.stderr, want)
	}
	if !slices.Equal(asked, []uint64{1}) {
		t.Errorf("asked members %v, want only member 1, which has the latest generation", asked)
	}
}

// Package backup has a test for every bit and every length. Here it matters that nothing is made of a damaged one.
func TestDamagedBackupIsRefused(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file, data, config := filepath.Join(dir, "all.backup"), filepath.Join(dir, "data"), filepath.Join(dir, "cluster.toml")
	expect(t, 0, "init", "127.0.0.1", "-o", config)
	whole := smallBackup(t)
	flipped := func(at int) []byte {
		b := bytes.Clone(whole)
		b[at] ^= 4
		return b
	}
	for _, test := range []struct {
		name string
		file []byte
		code int
	}{
		{"a flipped bit in the header", flipped(30), 1},
		{"a flipped bit in the state", flipped(bytes.Index(whole, []byte("the state"))), 1},
		{"a flipped bit in the end", flipped(len(whole) - 10), 1},
		{"a missing end", whole[:len(whole)-1], 1},
		{"a missing half", whole[:len(whole)/2], 1},
		{"nothing but the beginning", whole[:10], 1},
		{"an empty file", nil, 2},
		{"something else", []byte("[cluster]\n"), 2},
	} {
		if err := os.WriteFile(file, test.file, 0o600); err != nil {
			t.Fatal(err)
		}
		t.Log(test.name, expect(t, test.code, "backup", "verify", file).stderr)
		expect(t, test.code, "restore", file, "--config", config, "--data", data)
		if _, err := os.Stat(data); !errors.Is(err, os.ErrNotExist) {
			t.Fatalf("%s: there is a data directory: %v", test.name, err)
		}
	}
}

// TestDamagedPartOfTheLog damages the last file of a directory, and does what the message says.
func TestDamagedPartOfTheLog(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	last := filepath.Join(dir, backup.FileName(2, false))
	restorable(t, filepath.Join(dir, backup.FileName(1, true)))
	if err := os.WriteFile(last, smallBackup(t)[:50], 0o600); err != nil {
		t.Fatal(err)
	}
	if r := expect(t, 1, "backup", "verify", dir); !strings.Contains(r.stderr, "copy the directory, omitting this file") {
		t.Errorf("it does not say what to do: %s", r.stderr)
	}
	if err := os.Remove(last); err != nil {
		t.Fatal(err)
	}
	expect(t, 0, "backup", "verify", dir)
}
