package backup_test

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"github.com/connectraft/connect/internal/operate/backup"
)

// Never regenerate the golden file.
func TestRelease014SuspectBackup(t *testing.T) {
	const golden = "testdata/release-0.14/suspect.backup"
	var state []byte
	b, err := backup.ReadFile(golden, func(_ *backup.Group, r *backup.Reader) (err error) {
		state, err = io.ReadAll(r)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if h := b.Header(); h.Suspect != "diverged" || h.Cluster != "shop" || string(state) != "state" {
		t.Errorf("got the header %+v and the state %q", h, state)
	}
	if clean, err := backup.LastClean(backup.Local{}, []backup.File{{Path: golden, IsFull: true}}); clean.Path != "" || err != nil {
		t.Errorf("LastClean = %+v, %v; want no file", clean, err)
	}
}

func TestSaveDescribesTheCopy(t *testing.T) {
	var sent, stored bytes.Buffer
	w, err := backup.NewWriter(&sent, backup.Header{Cluster: "shop", Member: 2, Taken: header.Taken})
	if err != nil {
		t.Fatal(err)
	}
	group := backup.Group{ID: 1, Position: backup.Position{Index: 7, Term: 2}}
	if err := errors.Join(w.Copy(group, bytes.NewBufferString("state")), w.Close()); err != nil {
		t.Fatal(err)
	}

	got, err := backup.Save(&stored, &sent, 0, "diverged", nil)
	if err != nil {
		t.Fatal(err)
	}
	want, err := backup.Verify(&stored, nil)
	if err != nil || want.Suspect != "diverged" || got.Bytes != want.Bytes || got.Digest != want.Digest {
		t.Errorf("Save returned %+v, but the copy is %+v, %v", got, want, err)
	}
}
