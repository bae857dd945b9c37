package snap_test

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/snap"
)

// receivedAndCorrupted returns a store whose snapshot was corrupted just after the transfer.
func receivedAndCorrupted(t *testing.T) *snap.Store {
	t.Helper()
	const size = 100 << 10
	dir := t.TempDir()
	s := open(t, dir)
	m, body := sourceSnapshot(t, 5, size)
	if err := s.Receive(m, bytes.NewReader(body)); err != nil {
		t.Fatal(err)
	}
	body[bytes.Index(body, content(5, size))] ^= 1
	if err := os.WriteFile(filepath.Join(dir, files(t, dir)[0]), body, 0o600); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestOnlyTheFirstRestoreSkipsTheDigest(t *testing.T) {
	wantCorruption := func(what string, err error) {
		t.Helper()
		if _, ok := errors.AsType[*snap.CorruptionError](err); !ok {
			t.Errorf("%s: got %v, want a CorruptionError", what, err)
		}
	}
	_, err := receivedAndCorrupted(t).Load(7, 5)
	wantCorruption("Load", err)

	s := private.Of(receivedAndCorrupted(t))
	r, err := s.LoadToRestore(7, 5)
	if err != nil {
		t.Fatalf("the file was hashed again: %v", err)
	}
	defer r.Close()
	_, err = s.LoadToRestore(7, 5)
	wantCorruption("second restore", err)
	_, err = io.Copy(io.Discard, r)
	wantCorruption("reading the stream", err)
}
