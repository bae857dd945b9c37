package releasetest

import (
	"archive/zip"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// manifest is the file of an archive that holds the JSON of its Recording.
const manifest = "recording.json"

// Recording is the data of three members that ran a release until they were killed, and that
// release's responses. R is the service's type for requests with their responses.
type Recording[R any] struct {
	// Dir holds the unpacked archive: the data directories (see [DataDir]), and any backups.
	Dir string `json:"-"`
	// Time is when the last member was killed.
	Time      time.Time `json:"time"`
	Responses R         `json:"responses"`
}

// DataDir returns the data directory of a member in the directory of a recording.
func DataDir(dir string, id uint64) string { return filepath.Join(dir, "data", fmt.Sprint(id)) }

// Archive returns the path of a service's recording. root is the root directory of the repository.
func Archive(root, service, version string) string {
	return filepath.Join(root, "internal/test/releasetest/testdata", service+"-"+version+".zip")
}

// Unpack extracts an archive into a temporary directory.
func Unpack[R any](t testing.TB, archive string) Recording[R] {
	t.Helper()
	files, err := zip.OpenReader(archive)
	must(t, err)
	defer files.Close()

	r := Recording[R]{Dir: t.TempDir()}
	must(t, os.CopyFS(r.Dir, files))
	text, err := os.ReadFile(filepath.Join(r.Dir, manifest))
	must(t, err)
	must(t, json.Unmarshal(text, &r))
	return r
}

// Pack writes the recording, with all files in r.Dir, to an archive.
func (r Recording[R]) Pack(t testing.TB, archive string) {
	t.Helper()
	text, err := json.MarshalIndent(r, "", "\t")
	must(t, err)
	must(t, os.WriteFile(filepath.Join(r.Dir, manifest), text, 0o600))

	file, err := os.Create(archive)
	must(t, err)
	files := zip.NewWriter(file)
	must(t, errors.Join(files.AddFS(os.DirFS(r.Dir)), files.Close(), file.Close()))
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
