package releasetest_test

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/disktest"
	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/releasetest"
)

const root = "../../.."

var record = flag.String("record", "", "record the data of these `versions`, separated by commas")

func TestMain(m *testing.M) {
	disktest.PreferMemory()
	proctest.Main(m)
}

// TestEveryReleaseIsRecorded requires the archives of every release. It first writes those that
// -record selects, with the binaries of their release.
func TestEveryReleaseIsRecorded(t *testing.T) {
	all, selected := releasetest.List(t, root), strings.Split(*record, ",")
	for _, version := range selected {
		if version != "" && indexOf(all, version) < 0 {
			t.Fatalf("-record: scripts/releases.txt does not list the release %q", version)
		}
	}

	for _, service := range []struct {
		name     string
		releases []releasetest.Release
		record   func(t *testing.T, release releasetest.Release, archive string)
	}{
		{"kv", all, recordKV},
		{"ledger", ledgerReleases(t), recordLedger},
	} {
		for _, release := range service.releases {
			t.Run(service.name+"-"+release.Version, func(t *testing.T) {
				archive := releasetest.Archive(root, service.name, release.Version)
				if slices.Contains(selected, release.Version) {
					service.record(t, release, archive)
				}
				if _, err := os.Stat(archive); err != nil {
					t.Errorf("%v; run go test ./internal/test/releasetest -record %s", err, release.Version)
				}
			})
		}
	}
}

func indexOf(releases []releasetest.Release, version string) int {
	return slices.IndexFunc(releases, func(r releasetest.Release) bool { return r.Version == version })
}

// newCluster configures three members whose data directories are those of a recording in dir.
// Their cluster ID is that of package servertest.
func newCluster(t *testing.T, binary, dir, settings string, hasHTTP bool) *proctest.Cluster {
	var members []harness.Member
	for a := range slices.Chunk(porttest.Addresses(t, 3*4), 4) {
		member := harness.Member{Client: a[0], Peer: a[1], Admin: a[2]}
		if hasHTTP {
			member.HTTP = a[3]
		}
		members = append(members, member)
	}

	c := proctest.NewWith(t, binary, "test", members, settings)
	for _, n := range c.Nodes {
		n.Dir = releasetest.DataDir(dir, n.ID)
		must(t, os.MkdirAll(filepath.Dir(n.Dir), 0o700))
	}
	return c
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
