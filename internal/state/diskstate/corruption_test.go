package diskstate_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/state/backing"
	"github.com/connectraft/connect/internal/state/boltfile"
	"github.com/connectraft/connect/internal/state/diskstate"
	sm "github.com/connectraft/connect/statemachine"
)

// padding moves the entry with the key 500 beyond the part of the file that Open verifies.
var padding = strings.Repeat(".", 150)

// corruptedFile returns a directory whose state has the keys 0 to 999 in A, after corrupt has modified its file.
func corruptedFile(t *testing.T, corrupt func(file []byte)) string {
	dir := t.TempDir()
	update(t, dir, func(s *texts) {
		for key := range 1000 {
			s.A.Set(key, fmt.Sprintf("value%04d", key)+padding)
		}
	})
	path := filepath.Join(dir, boltfile.MapsFile)
	file := must(os.ReadFile(path))
	corrupt(file)
	check(t, os.WriteFile(path, file, 0o600))
	return dir
}

func wantCorrupt(t *testing.T, name string, err error) {
	t.Helper()
	if !errors.Is(err, sm.ErrCorrupt) {
		t.Errorf("%s: got %v, want ErrCorrupt", name, err)
	}
}

func TestReadOfCorruptKeyReturnsErrCorrupt(t *testing.T) {
	key := []byte(backing.SortKey(500))
	for name, read := range map[string]func(*texts){
		"lookup":   func(s *texts) { s.A.Get(500) },
		"forward":  func(s *texts) { s.A.From(500)(func(int, string) bool { return false }) },
		"backward": func(s *texts) { s.A.RangeBackward(0, 501)(func(int, string) bool { return false }) },
	} {
		for _, bit := range []byte{4, 8} { // to a lower and a higher key
			dir := corruptedFile(t, func(file []byte) { file[bytes.Index(file, key)+len(key)-1] ^= bit })
			wantCorrupt(t, name, openScripted[texts](t, dir, diskstate.Options{}).read(read))
		}
	}
}

func TestMissingBucketFailsOpen(t *testing.T) {
	dir := corruptedFile(t, func(file []byte) { copy(file, bytes.ReplaceAll(file, []byte("map\x00"), []byte("maq\x00"))) })
	wantCorrupt(t, "open", openError[texts](dir, diskstate.Options{}))
}

func TestKeysOutOfOrderAreDetected(t *testing.T) {
	duplicate := func(file []byte) { // every checksum and the count remain valid
		at := func(key int) int { return bytes.Index(file, []byte(backing.SortKey(key))) }
		copy(file[at(500):], file[at(499):at(500)])
	}
	m := openScripted[texts](t, corruptedFile(t, duplicate), diskstate.Options{})
	wantCorrupt(t, "snapshot", m.Freeze()(io.Discard))
	m = openScripted[texts](t, corruptedFile(t, duplicate), diskstate.Options{})
	wantCorrupt(t, "scan", m.read(func(s *texts) { s.A.Backward()(func(int, string) bool { return true }) }))
}
