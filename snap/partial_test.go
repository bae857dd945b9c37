package snap_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/snap"
)

// stream is a resumable transfer body that fails at the offset breakAt.
type stream struct {
	file     []byte
	breakAt  int
	noResume bool // Resume always restarts at offset 0
	from     int64
	at       int
}

func (b *stream) Resume(have int64) (int64, error) {
	if b.noResume {
		have = 0
	}
	b.from, b.at = have, int(have)
	return have, nil
}

func (b *stream) Read(p []byte) (int, error) {
	if b.at == b.breakAt && b.at < len(b.file) {
		return 0, errBroken
	}
	n := copy(p, b.file[b.at:max(b.at, b.breakAt)])
	b.at += n
	if n == 0 {
		return 0, io.EOF
	}
	return n, nil
}

// sourceSnapshot returns the manifest and file contents of a snapshot of group 7.
func sourceSnapshot(t *testing.T, index uint64, size int) (snap.Manifest, []byte) {
	t.Helper()
	from := open(t, t.TempDir())
	m := write(t, from, meta(index), content(index, size))
	f, err := from.OpenFile(7, index)
	if err != nil {
		t.Fatal(err)
	}
	body, err := io.ReadAll(f)
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
	return m, body
}

func TestReceiveResumesInterruptedTransfer(t *testing.T) {
	dir := t.TempDir()
	m, file := sourceSnapshot(t, 5, 3<<20)
	for i, c := range []struct {
		breakAt  int
		noResume bool
		from     int
	}{
		{breakAt: 1 << 20},
		{breakAt: 2 << 20, from: 1 << 20},
		{breakAt: 500_000, noResume: true}, // previously received data is kept
		{breakAt: len(file) - 1, from: 2 << 20},
		{breakAt: len(file), from: len(file) - 1},
	} {
		to := open(t, dir) // as after a crash
		if err := to.RemoveUnfinished(); err != nil {
			t.Fatal(err)
		}
		body := &stream{file: file, breakAt: c.breakAt, noResume: c.noResume}
		err := to.ReceiveContext(t.Context(), m, body)
		if completes := c.breakAt == len(file); completes != (err == nil) || !completes && !errors.Is(err, errBroken) {
			t.Fatalf("transfer %d: %v", i, err)
		}
		if body.from != int64(c.from) {
			t.Errorf("transfer %d resumed at %d, want %d", i, body.from, c.from)
		}
	}
	to := open(t, dir)
	if _, got := load(t, to, 7, 5); !bytes.Equal(got, content(5, 3<<20)) {
		t.Error("the received snapshot differs from the one sent")
	}
	if got := files(t, dir); len(got) != 1 {
		t.Errorf("unexpected leftover files: %q", got)
	}
	// The sender missed the acknowledgement, and offers the same snapshot again.
	again := &stream{file: file, breakAt: len(file)}
	if err := to.ReceiveContext(t.Context(), m, again); err != nil || again.from != m.Size {
		t.Errorf("the transfer of an existing snapshot resumed at %d, error %v; want the end of the file", again.from, err)
	}
	if got := files(t, dir); len(got) != 1 {
		t.Errorf("unexpected leftover files: %q", got)
	}
}

func TestCorruptPartialFileIsDiscarded(t *testing.T) {
	dir := t.TempDir()
	m, file := sourceSnapshot(t, 5, 1<<20)
	to := open(t, dir)
	if err := to.ReceiveContext(t.Context(), m, &stream{file: file, breakAt: 700_000}); !errors.Is(err, errBroken) {
		t.Fatal(err)
	}
	path := filepath.Join(dir, files(t, dir)[0])
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	b[300_000] ^= 1
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	for i, want := range []error{snap.ErrMismatch, nil} {
		body := &stream{file: file, breakAt: len(file)}
		if err := to.ReceiveContext(t.Context(), m, body); !errors.Is(err, want) {
			t.Errorf("attempt %d: %v, want %v", i, err, want)
		}
		if i == 1 && body.from != 0 {
			t.Errorf("resumed a corrupt file at %d, want 0", body.from)
		}
	}
}

// receivePartially leaves a partially received snapshot in s.
func receivePartially(t *testing.T, s *snap.Store, index uint64) {
	t.Helper()
	m, file := sourceSnapshot(t, index, 1<<20)
	if err := s.ReceiveContext(t.Context(), m, &stream{file: file, breakAt: 400_000}); !errors.Is(err, errBroken) {
		t.Fatal(err)
	}
}

func TestObsoletePartialFilesAreRemoved(t *testing.T) {
	for _, c := range []struct {
		name     string
		after    func(dir string, s *snap.Store) error
		wantKept bool
	}{
		{"a newer snapshot", func(_ string, s *snap.Store) error { write(t, s, meta(9), nil); return nil }, false},
		{"an older snapshot", func(_ string, s *snap.Store) error { write(t, s, meta(3), nil); return nil }, true},
		{"the log has advanced past it", func(_ string, s *snap.Store) error { s.RemovePartials(7, 5); return nil }, false},
		{"another group is removed", func(_ string, s *snap.Store) error { return s.RemoveGroup(8) }, true},
		{"its group is removed", func(_ string, s *snap.Store) error { return s.RemoveGroup(7) }, false},
		{"restart", func(dir string, _ *snap.Store) error { return open(t, dir).RemoveUnfinished() }, true},
		{"restart after two days", func(dir string, _ *snap.Store) error {
			old := time.Now().Add(-48 * time.Hour)
			if err := os.Chtimes(filepath.Join(dir, files(t, dir)[0]), old, old); err != nil {
				return err
			}
			return open(t, dir).RemoveUnfinished()
		}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			s := open(t, dir)
			receivePartially(t, s, 5)
			if got := private.Of(s).PartialGroups(); len(got) != 1 || got[0] != 7 {
				t.Errorf("PartialGroups = %v, want [7]", got)
			}
			if err := c.after(dir, s); err != nil {
				t.Fatal(err)
			}
			if got := strings.Contains(strings.Join(files(t, dir), " "), ".part"); got != c.wantKept {
				t.Errorf("partial file exists = %v, want %v", got, c.wantKept)
			}
		})
	}
}

// blockedStream is a stream whose Resume blocks until release is closed.
type blockedStream struct {
	stream
	started, release chan struct{}
}

func (h *blockedStream) Resume(have int64) (int64, error) {
	close(h.started)
	<-h.release
	return h.stream.Resume(have)
}

func TestReceiveWaitsForTheSameFile(t *testing.T) {
	s := open(t, t.TempDir())
	m, file := sourceSnapshot(t, 5, 1<<20)
	first := &blockedStream{stream{file: file, breakAt: 600_000}, make(chan struct{}), make(chan struct{})}
	broken := make(chan error, 1)
	go func() { broken <- s.ReceiveContext(t.Context(), m, first) }()
	<-first.started

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.ReceiveContext(ctx, m, &stream{file: file}); !errors.Is(err, context.Canceled) {
		t.Errorf("canceled ReceiveContext = %v, want context.Canceled", err)
	}
	second, done := &stream{file: file, breakAt: len(file)}, make(chan error, 1)
	go func() { done <- s.ReceiveContext(t.Context(), m, second) }()
	close(first.release)
	if err := <-broken; !errors.Is(err, errBroken) {
		t.Error(err)
	}
	if err := <-done; err != nil || second.from != 600_000 {
		t.Errorf("the second transfer resumed at %d, error %v; want 600000", second.from, err)
	}
}

func TestRemoveGroupDuringReceive(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir)
	m, file := sourceSnapshot(t, 5, 1<<20)
	body := &blockedStream{stream{file: file, breakAt: 600_000}, make(chan struct{}), make(chan struct{})}
	done := make(chan error, 1)
	go func() { done <- s.ReceiveContext(t.Context(), m, body) }()
	<-body.started
	if err := s.RemoveGroup(7); err != nil {
		t.Fatal(err)
	}
	close(body.release)
	if err := <-done; !errors.Is(err, errBroken) {
		t.Error(err)
	}
	if got := files(t, dir); len(got) != 0 {
		t.Errorf("unexpected leftover files: %q", got)
	}
}

func TestPartialFilesPerGroupAreBounded(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir)
	for _, index := range []uint64{5, 9, 7, 5, 8} {
		receivePartially(t, s, index)
	}
	got := strings.Join(files(t, dir), " ")
	if len(files(t, dir)) != 2 || !strings.Contains(got, "5-") || !strings.Contains(got, "8-") {
		t.Errorf("remaining files = %s, want the two most recent", got)
	}
}
