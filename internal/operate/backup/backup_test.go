package backup_test

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/operate/backup"
)

var (
	header = backup.Header{Cluster: "shop", Member: 2, Taken: time.Date(2026, 12, 22, 6, 0, 0, 0, time.UTC),
		Incarnations: map[uint64]uint64{2: 1<<64 - 1}}
	state = backup.Group{ID: 1, Position: backup.Position{Index: 90, Term: 3}, Clock: 7, Machine: "kv", Version: 4}
	log   = backup.Group{ID: 1, After: backup.Position{Index: 90, Term: 3}, Position: backup.Position{Index: 93, Term: 4}}
)

// write returns a backup with a state and the three entries that follow it.
func write(t *testing.T, content []byte) []byte {
	t.Helper()
	var file bytes.Buffer
	w, err := backup.NewWriter(&file, header)
	if err != nil {
		t.Fatal(err)
	}
	_, written := w.Write(nil)
	err = errors.Join(written, w.KeepAlive(), w.Begin(state))
	for rest := content; len(rest) > 0 && err == nil; { // in chunks of varying size
		n := min(len(rest), 100_001)
		_, err = w.Write(rest[:n])
		rest = rest[n:]
	}
	err = errors.Join(err, w.KeepAlive(), w.Begin(log), w.Entry(3, []byte("one")), w.Entry(4, nil),
		w.Entry(4, []byte("three")), w.Close())
	if err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

func TestRoundTrip(t *testing.T) {
	content := make([]byte, 1<<20+77)
	for i := range content {
		content[i] = byte(rand.Uint32())
	}
	r, err := backup.NewReader(bytes.NewReader(write(t, content)))
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(r.Header(), header) {
		t.Errorf("header %+v, want %+v", r.Header(), header)
	}
	g, err := r.Next()
	if err != nil || *g != state {
		t.Fatalf("first group %+v, %v, want %+v", g, err, state)
	}
	if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, content) {
		t.Fatalf("read %d bytes, %v, want the %d bytes that were written", len(got), err, len(content))
	}
	if g, err = r.Next(); err != nil || *g != log || !g.IsLog() {
		t.Fatalf("second group %+v, %v, want %+v", g, err, log)
	}
	for _, want := range []struct {
		term uint64
		data string
	}{{3, "one"}, {4, ""}, {4, "three"}} {
		if term, data, err := r.Entry(); err != nil || term != want.term || string(data) != want.data {
			t.Errorf("entry %d %q, %v, want %v", term, data, err, want)
		}
	}
	if _, _, err := r.Entry(); err != io.EOF {
		t.Errorf("Entry after the last entry = %v, want io.EOF", err)
	}
	if _, err := r.Next(); err != io.EOF {
		t.Errorf("Next after the last group = %v, want io.EOF", err)
	}
}

// Next skips the unread data of the current group.
func TestNextSkips(t *testing.T) {
	r, err := backup.NewReader(bytes.NewReader(write(t, make([]byte, 600_000))))
	if err != nil {
		t.Fatal(err)
	}
	groups := 0
	for ; err == nil; groups++ {
		_, err = r.Next()
	}
	if err != io.EOF || groups != 3 {
		t.Errorf("read %d groups, then %v, want 2 groups, then io.EOF", groups-1, err)
	}
}

func TestVerifyFindsEveryFlippedBit(t *testing.T) {
	file := write(t, []byte("a state of a few words"))
	s, err := backup.Verify(bytes.NewReader(file), nil)
	if err != nil || len(s.Groups) != 2 || s.Bytes != int64(len(file)) {
		t.Fatalf("Verify of an intact backup = %+v, %v, want 2 groups and the file's size", s, err)
	}
	for at := range file {
		for bit := range 8 {
			file[at] ^= 1 << bit
			if _, err := backup.Verify(bytes.NewReader(file), nil); err == nil {
				t.Errorf("flipping bit %d of byte %d was not detected", bit, at)
			}
			file[at] ^= 1 << bit
		}
	}
}

func TestVerifyDetectsTruncation(t *testing.T) {
	file := write(t, []byte("a state of a few words"))
	for size := range file {
		if _, err := backup.Verify(bytes.NewReader(file[:size]), nil); err == nil {
			t.Errorf("Verify accepted a backup truncated to %d of %d bytes", size, len(file))
		}
	}
	if _, err := backup.Verify(bytes.NewReader(append(file, 0)), nil); err == nil {
		t.Error("Verify accepted a trailing byte")
	}
}

// A backup is invalid if a frame is missing or duplicated, even though each frame is intact.
func TestVerifyDetectsMissingAndDuplicateFrames(t *testing.T) {
	const frame = 5 + 256<<10 + 4
	content := make([]byte, 4*256<<10)
	file := write(t, content)
	begin := bytes.Index(file, make([]byte, 1000)) - 5
	without := append(bytes.Clone(file[:begin+frame]), file[begin+2*frame:]...)
	if _, err := backup.Verify(bytes.NewReader(without), nil); err == nil {
		t.Error("Verify accepted a backup with a missing frame")
	}
	twice := append(bytes.Clone(file[:begin+frame]), file[begin:]...)
	if _, err := backup.Verify(bytes.NewReader(twice), nil); err == nil {
		t.Error("Verify accepted a backup with a duplicate frame")
	}
}

func TestWriterFailureIsReported(t *testing.T) {
	var file bytes.Buffer
	w, err := backup.NewWriter(&file, header)
	if err == nil {
		err = errors.Join(w.Begin(state), w.Fail(errors.New("the disk is full")))
	}
	if err != nil {
		t.Fatal(err)
	}
	_, err = backup.Verify(&file, nil)
	if !errors.Is(err, backup.ErrAborted) || !strings.Contains(err.Error(), "the disk is full") {
		t.Errorf("got error %v, want ErrAborted with the cause", err)
	}
}

func TestVerifyRejectsUnknownFormats(t *testing.T) {
	for _, file := range []string{"", "x", "[cluster]\nid = \"shop\"\n", "CNCTBKUP\x00\x00\x00\x02"} {
		if _, err := backup.Verify(strings.NewReader(file), nil); !errors.Is(err, backup.ErrUnknownFormat) {
			t.Errorf("Verify(%q) = %v, want ErrUnknownFormat", file, err)
		}
	}
}
