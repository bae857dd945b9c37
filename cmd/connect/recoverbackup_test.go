package main_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/wal"
)

func TestRecoverSuggestsNewestSource(t *testing.T) {
	t.Parallel()
	f := newFake(t, 1)
	f.nodes[1].server.Close()
	dir := filepath.Join(t.TempDir(), "data")
	writeIntactMember(t, dir)
	dryRun := func(args ...string) string {
		r := expect(t, 0, append([]string{"recover", "--admin=" + f.address(1), dir}, args...)...)
		return r.stdout + r.stderr
	}
	if output := dryRun(); !strings.Contains(output, "with --backup") {
		t.Errorf("without a backup recover printed %q", output)
	}
	for _, test := range []struct {
		first, second      uint64 // the last index of each group in the backup
		recovers, restores bool
	}{{5, 4, true, false}, {6, 4, true, true}, {6, 5, false, true}} {
		output := dryRun("--backup", saveBackup(t, "test", backup.Group{ID: 2, Position: backup.Position{Index: test.second, Term: 1}},
			backup.Group{ID: 1, Position: backup.Position{Index: test.first, Term: 1}}))
		if strings.Contains(output, "recover --apply") != test.recovers || strings.Contains(output, "connect restore") != test.restores {
			t.Errorf("%+v: recover printed %q", test, output)
		}
	}

	// The printed command works with a cluster file that names no data directory.
	config := filepath.Join(t.TempDir(), "cluster.toml")
	must(os.WriteFile(config, []byte("[cluster]\nid = 'test'\n[[member]]\nid = 3\npeer = '127.0.0.1:1'\nclient = '127.0.0.1:2'\n"+
		"admin = '127.0.0.1:3'\n"), 0o600))
	file := filepath.Join(t.TempDir(), "backup")
	restorable(t, file)
	output := dryRun("--backup", file)
	must(os.Rename(dir, dir+".old"))
	command := regexp.MustCompile(`connect restore .*`).FindString(output)
	r := expect(t, 0, append(proctest.Words(command)[1:], "--config", config)...)
	if !strings.Contains(r.stdout, "member 3: "+dir+" is ready") {
		t.Errorf("%s printed %q", command, r.stdout)
	}
}

// writeIntactMember writes the data directory of member 3 of three, with entries up to 5 in groups 1 and 2.
func writeIntactMember(t *testing.T, dir string) {
	t.Helper()
	writeDataDir(t, dir, 3, 1, 1)
	log, err := wal.Open(wal.Options{FS: vfs.OS{}, Dir: filepath.Join(dir, "wal"), SegmentBytes: 64 << 10,
		Identity: wal.Identity{ClusterID: "test", NodeID: 3}})
	must(err)
	for index := uint64(2); index <= 5; index++ {
		entries := []*raftpb.Entry{{Index: new(index), Term: new(uint64(1))}}
		must(log.Append([]wal.Update{{Group: 1, Entries: entries}, {Group: 2, Entries: entries}}, true))
	}
	must(log.Close())
}
