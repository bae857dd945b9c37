package backup_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/backup"
)

func TestErrorIdentifiesArchiveFormat(t *testing.T) {
	var zipped, archive bytes.Buffer
	if err := errors.Join(gzip.NewWriter(&zipped).Close(), tar.NewWriter(&archive).WriteHeader(&tar.Header{Name: "a"})); err != nil {
		t.Fatal(err)
	}
	for want, file := range map[string]*bytes.Buffer{"created by gzip": &zipped, "created by tar": &archive,
		"does not start with": bytes.NewBufferString("notes")} {
		if _, err := backup.Verify(file, nil); !errors.Is(err, backup.ErrUnknownFormat) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
