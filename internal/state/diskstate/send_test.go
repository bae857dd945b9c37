package diskstate_test

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/state/boltfile"
	"github.com/connectraft/connect/internal/state/diskstate"
	sm "github.com/connectraft/connect/statemachine"
)

// send runs SendFile and returns the bytes sent. It calls the hooks during the transfer, and waits and reads 300 KiB after each.
func (m hosted) send(hooks ...func()) ([]byte, error) {
	var sent bytes.Buffer
	err := m.SendFile(context.Background(), func(_ []sm.Record, _ int64, file io.Reader) error {
		for _, do := range hooks {
			do()
			time.Sleep(time.Second) // in virtual time
			if _, err := io.CopyN(&sent, file, 300<<10); err != nil {
				return err
			}
		}
		_, err := sent.ReadFrom(file)
		return err
	})
	return sent.Bytes(), err
}

func (m hosted) receive(t *testing.T, file []byte) (dir string, err error) {
	dir = t.TempDir()
	_, err = m.ReceiveFile(t.Context(), dir, int64(len(file)), bytes.NewReader(file))
	return dir, err
}

func TestSendFileDuringCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := openHosted(t, t.TempDir(), 100, 10_000)
		want := written(t, m.Snapshot)
		var sizes []int64
		rewrite := func() {
			for range 6 {
				check(t, m.write(func(s *texts) { s.A.Set(0, strings.Repeat("x", 1<<20)) }))
				check(t, m.Commit(nil))
			}
			sizes = append(sizes, m.SendableBytes())
		}
		dir := must(m.receive(t, must(m.send(rewrite, rewrite))))
		if sizes[1] > sizes[0] {
			t.Errorf("file sizes = %d, want no growth after the first rewrite", sizes)
		}

		// The first commit may tear either meta page.
		file := must(os.OpenFile(filepath.Join(dir, boltfile.MapsFile), os.O_WRONLY, 0))
		must(file.WriteAt([]byte("torn"), 64))
		check(t, file.Close())
		if !bytes.Equal(written(t, openScripted[texts](t, dir, diskstate.Options{}).Snapshot), want) {
			t.Error("the copy differs from the commit at the start of the transfer")
		}
	})
}

func TestTransferIsAborted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := openHosted(t, t.TempDir(), 100, 10_000)
		var used atomic.Int64
		m.free = func() int64 { return ample() - used.Load() }
		file := must(m.send())
		_, err := m.send(func() { used.Store(ample()) })
		wantError(t, err, "disk space")
		_, err = m.send()
		wantError(t, err, "disk space")
		_, err = m.receive(t, file)
		wantError(t, err, "disk space")

		used.Store(0)
		_, err = m.send(func() { check(t, m.Close()) })
		wantError(t, err, "not open")
	})
}

func TestReceiveFileVerifies(t *testing.T) {
	m := openHosted(t, t.TempDir(), 100, 1000)
	set := func(text string) []byte {
		check(t, m.write(func(s *texts) { s.A.Set(50, text) }))
		check(t, m.Commit(nil))
		return must(m.send())
	}
	pageWith := func(file []byte, text string) []byte {
		return file[bytes.Index(file, []byte(text))/boltfile.PageBytes*boltfile.PageBytes:][:boltfile.PageBytes]
	}
	before, file := set("old value"), set("new value")
	outdated := bytes.Clone(file)
	copy(pageWith(outdated, "new value")[8:], pageWith(before, "old value")[8:]) // keeps the page's ID
	flagged := bytes.Clone(file)
	pageWith(flagged, "new value")[16] ^= 0x10 // the flags of the first element, which no read uses
	for want, corrupt := range map[string][]byte{
		"flags":    flagged,
		"checksum": bytes.ReplaceAll(file, []byte("new value"), []byte("new valuE")),
		"digest":   outdated,
		"verify":   file[:len(file)/2],
	} {
		_, err := m.receive(t, corrupt)
		wantError(t, err, want)
	}
}
