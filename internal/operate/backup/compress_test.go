package backup_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/klauspost/compress/zstd"

	"github.com/connectraft/connect/internal/operate/backup"
)

var rows = strings.Repeat("a row of the state\n", 30_000) // three frames

// save returns a backup of a cluster at a format level, as it is sent and as it is stored.
func save(t *testing.T, level int, previous uint64, content string) (sent, stored []byte) {
	t.Helper()
	var in, out bytes.Buffer
	h := header
	h.Format = level
	w, err := backup.NewWriter(&in, h)
	if err == nil {
		err = errors.Join(w.Copy(state, strings.NewReader(content)), w.Close())
	}
	if err != nil {
		t.Fatal(err)
	}

	saved, err := backup.Save(&out, bytes.NewReader(in.Bytes()), previous, "", nil)
	if err != nil {
		t.Fatal(err)
	}
	read, err := backup.Verify(bytes.NewReader(out.Bytes()), nil)
	if err != nil || read.Digest != saved.Digest || read.Bytes != saved.Bytes || read.Bytes != int64(out.Len()) {
		t.Fatalf("Save returned %+v, but the file of %d bytes is %+v, %v", saved, out.Len(), read, err)
	}
	return in.Bytes(), out.Bytes()
}

func TestCompressionStartsAtLevel15(t *testing.T) {
	if sent, stored := save(t, 14, 0, rows); !bytes.Equal(sent, stored) {
		t.Error("a backup at level 14 is not stored as it was sent")
	}
	if sent, stored := save(t, 15, 7, rows); len(stored) > len(sent)/10 {
		t.Errorf("a backup with a predecessor has %d of %d bytes", len(stored), len(sent))
	}

	sent, stored := save(t, 15, 0, rows)
	if plain, err := zstd.DecodeTo(nil, stored); err != nil || !bytes.Equal(plain, sent) {
		t.Errorf("decompression does not restore the bytes that were sent: %v", err)
	}
}

// Never regenerate the golden file.
func TestRelease015CompressedBackup(t *testing.T) {
	const golden = "testdata/release-0.15/compressed.backup"
	var content []byte
	b, err := backup.ReadFile(golden, func(_ *backup.Group, r *backup.Reader) (err error) {
		content, err = io.ReadAll(r)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if h := b.Header(); h.Format != 15 || h.Cluster != "shop" || string(content) != rows {
		t.Errorf("got the header %+v and %d bytes of state", h, len(content))
	}
}

func TestDamageOfACompressedBackup(t *testing.T) {
	_, file := save(t, 15, 0, rows[:1000])
	intact, _ := backup.Verify(bytes.NewReader(file), nil)
	const magicFrameBytes = 25
	isReported := func(at int, err error) bool {
		_, isCorrupted := errors.AsType[*backup.CorruptionError](err)
		return isCorrupted || at < magicFrameBytes && errors.Is(err, backup.ErrUnknownFormat)
	}

	for at := range file {
		if _, err := backup.Verify(bytes.NewReader(file[:at]), nil); !isReported(at, err) {
			t.Errorf("truncated to %d bytes: %v", at, err)
		}

		// Zstandard ignores a few bits.
		flipped := slices.Clone(file)
		flipped[at] ^= 1 << (at % 8)
		s, err := backup.Verify(bytes.NewReader(flipped), nil)
		if isIntact := err == nil && s.Digest == intact.Digest; !isIntact && !isReported(at, err) {
			t.Errorf("a flipped bit in byte %d: %v", at, err)
		}

		// An intact file must not count as corrupted because its store is down.
		broken := io.MultiReader(bytes.NewReader(file[:at]), iotest.ErrReader(backup.ErrUnavailable))
		if _, err := backup.Verify(broken, nil); !errors.Is(err, backup.ErrUnavailable) {
			t.Errorf("a read error after %d bytes: %v", at, err)
		}
	}
}

// connect backup --output overwrites only a backup.
func TestOtherZstandardFileIsNoBackup(t *testing.T) {
	if _, err := backup.Verify(bytes.NewReader(zstd.EncodeTo(nil, []byte(rows))), nil); !errors.Is(err, backup.ErrUnknownFormat) {
		t.Errorf("got %v, want ErrUnknownFormat", err)
	}
}

func TestReaderRejectsOversizedEntry(t *testing.T) {
	var file bytes.Buffer
	w, err := backup.NewWriter(&file, header)
	if err == nil {
		err = errors.Join(w.Copy(log, bytes.NewReader(binary.AppendUvarint([]byte{3}, 1<<30))), w.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := backup.Verify(&file, nil); err == nil || !strings.Contains(err.Error(), "a length of") {
		t.Errorf("got %v, want the length to be rejected", err)
	}
}
