package backupcmd

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/internal/operate/backup"
)

// version describes a backup. Its group 1 never changes, as in a sharded cluster.
type version struct {
	cluster, uuid, generation, suspect string
	index                              uint64 // of group 2
}

func (v version) bytes(t *testing.T) []byte {
	var b bytes.Buffer
	w, err := backup.NewWriter(&b, backup.Header{Cluster: v.cluster, UUID: v.uuid, Generation: v.generation, Suspect: v.suspect})
	if err == nil {
		err = errors.Join(w.Begin(backup.Group{ID: 1, Position: backup.Position{Index: 1}}),
			w.Begin(backup.Group{ID: 2, Position: backup.Position{Index: v.index}}), w.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// quietClient returns a client of the local file system that logs to log.
func quietClient(log io.Writer) *backupClient {
	client := &backupClient{Cluster: &remote.Cluster{Command: new(cobra.Command)}, store: backup.Local{}}
	client.SetErr(log)
	return client
}

// publish replaces the file at path, as toFile does after a download. It calls meanwhile during the download.
func publish(t *testing.T, path string, v version, meanwhile func()) error {
	before, err := readPrevious(path)
	if err != nil {
		t.Fatal(err)
	}
	meanwhile()
	own, err := backup.Verify(bytes.NewReader(v.bytes(t)), nil)
	if err != nil {
		t.Fatal(err)
	}
	if newer, err := quietClient(io.Discard).protect(path, before, own); err != nil || newer != nil {
		return err
	}
	if before.info != nil && isMissing(backup.Local{}, path) {
		t.Error("the named file does not exist until the new one is renamed")
	}
	return errors.Join(os.WriteFile(path+".new", v.bytes(t), 0o600), os.Rename(path+".new", path))
}

// listIndexes returns each file of a directory with the index of its group 2.
func listIndexes(t *testing.T, dir string) string {
	names, err := backup.Local{}.Names(dir)
	if err != nil {
		t.Fatal(err)
	}
	for i, name := range names {
		s, err := verifyFile(backup.Local{}, filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		names[i] = fmt.Sprintf("%s=%d", name, s.Groups[1].Index)
	}
	return strings.Join(names, " ")
}

func TestBetterFileSurvivesLaterBackups(t *testing.T) {
	tests := []struct {
		name, want string
		later      []version // they follow a clean backup at index 10
	}{
		{"healthy", "b=11", []version{{index: 10}, {index: 11}}},
		{"rolled back", "b=6 b.kept-1=10", []version{{index: 5}, {index: 6}}},
		{"restored", "b=21 b.kept-1=10", []version{{generation: "g", index: 20}, {generation: "g", index: 21}}},
		{"restored from an older backup", "b=5 b.kept-1=20 b.kept-2=10",
			[]version{{generation: "h", index: 20}, {generation: "g", index: 5}}},
		{"rolled back repeatedly", "b=6 b.kept-1=7 b.kept-2=8 b.kept-3=9",
			[]version{{index: 9}, {index: 8}, {index: 7}, {index: 6}}},
		{"suspect", "b=12 b.clean=10", []version{{suspect: "s", index: 11}, {suspect: "s", index: 12}}},
		{"suspect again", "b=13 b.clean=12", []version{{suspect: "s", index: 11}, {index: 12}, {suspect: "s", index: 13}}},
		{"rolled back, and then suspect", "b=6 b.clean=5 b.kept-1=10", []version{{index: 5}, {suspect: "s", index: 6}}},
		{"both, and then suspect again", "b=7 b.clean=6 b.kept-1=10",
			[]version{{suspect: "s", index: 5}, {index: 6}, {suspect: "s", index: 7}}},
	}
	t.Cleanup(func() { link = os.Link })
	for system, linkFile := range map[string]func(string, string) error{
		"links": os.Link, "no links": func(string, string) error { return errors.ErrUnsupported },
	} {
		link = linkFile
		for _, test := range tests {
			t.Run(system+"/"+test.name, func(t *testing.T) {
				dir := t.TempDir()
				for _, v := range append([]version{{index: 10}}, test.later...) {
					if err := publish(t, filepath.Join(dir, "b"), v, func() {}); err != nil {
						t.Fatal(err)
					}
				}
				if got := listIndexes(t, dir); got != test.want {
					t.Errorf("got %s, want %s", got, test.want)
				}
			})
		}
	}
}

func TestFileOfAnotherClusterIsNotReplaced(t *testing.T) {
	for name, pair := range map[string][2]version{
		"another name":                 {{cluster: "production"}, {cluster: "development"}},
		"restored under another name":  {{cluster: "production"}, {cluster: "staging", generation: "g"}},
		"the same name":                {{uuid: "a"}, {uuid: "b"}},
		"bootstrapped after a restore": {{generation: "g"}, {uuid: "b"}},
	} {
		for _, isConcurrent := range []bool{false, true} {
			path := filepath.Join(t.TempDir(), "b")
			write := func() {
				if err := os.WriteFile(path, pair[0].bytes(t), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			if !isConcurrent {
				write()
				write = func() {}
			}
			if err := publish(t, path, pair[1], write); err == nil || !strings.Contains(err.Error(), "another cluster") {
				t.Errorf("%s, concurrent = %t: got %v, want a rejection", name, isConcurrent, err)
			}
		}
	}
}

func TestCorruptedFileDoesNotDisplaceTheCleanOne(t *testing.T) {
	path, content := filepath.Join(t.TempDir(), "b"), version{index: 11}.bytes(t)
	err := errors.Join(os.WriteFile(path+cleanSuffix, version{index: 10}.bytes(t), 0o600),
		os.WriteFile(path, content[:len(content)-1], 0o600), publish(t, path, version{suspect: "s", index: 12}, func() {}))
	if got := listIndexes(t, filepath.Dir(path)); got != "b=12 b.clean=10" || err != nil {
		t.Errorf("got %s, %v", got, err)
	}
}
