package main_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/wal"
)

// Running members are queried even if no data directory is given.
func TestRecoverRejectsLiveCluster(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	one := "--admin=" + f.address(1)
	for _, apply := range []string{"--apply", "--apply=false"} {
		r := expect(t, 1, "recover", apply, one)
		if !strings.Contains(r.stderr, "nothing was changed: group 1 has a leader") {
			t.Errorf("recover printed %q", r.stderr)
		}
	}
	f.set(func() { f.leader = 0 })
	if r := expect(t, 1, "recover", one); !strings.Contains(r.stderr, "a quorum has survived: start members 1 2 3") {
		t.Errorf("recover printed %q", r.stderr)
	}
	f.nodes[2].server.Close()
	f.nodes[3].server.Close()
	if r := expect(t, 1, "recover", one); !strings.Contains(r.stderr, "member 1, running at "+f.address(1)) {
		t.Errorf("recover printed %q", r.stderr)
	}
	noStatus := httptest.NewServer(http.NotFoundHandler())
	defer noStatus.Close()
	r := expect(t, 1, "recover", one+","+noStatus.Listener.Addr().String())
	if !strings.Contains(r.stderr, "did not report its status") {
		t.Errorf("recover printed %q", r.stderr)
	}
	expect(t, 1, "recover", one, t.TempDir())
	expect(t, 2, "recover")
}

// Repeating a completed recovery succeeds, because the operator may rerun a command that was interrupted.
func TestRecoverIsIdempotent(t *testing.T) {
	t.Parallel()
	f := newFake(t, 1)
	f.nodes[1].server.Close()
	one, three := filepath.Join(t.TempDir(), "1"), filepath.Join(t.TempDir(), "3")
	writeDataDir(t, one, 1, 1)
	writeDataDir(t, three, 3, 1)
	command := []string{"recover", "--apply", "--abandon-living", "--admin=" + f.address(1), one, three + "/"}
	for range 3 {
		r := expect(t, 0, command...)
		if !strings.Contains(r.stdout, "member 1 is now the only member") || !strings.Contains(r.stdout, "restart the continuous backup") {
			t.Errorf("recover printed %q", r.stdout)
		}
	}
	if r := expect(t, 1, append(command, three+"3")...); !strings.Contains(r.stderr, "no write-ahead log found") {
		t.Errorf("nonexistent directory: stderr = %q", r.stderr)
	}
}

// TestRecoverMustQueryAllMembers checks that a member does not count as lost if the timeout expired before it was queried.
func TestRecoverMustQueryAllMembers(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	dir := t.TempDir()
	writeDataDir(t, dir, 3, 1)
	f.nodes[3].server.Close()
	r := expect(t, 1, "recover", "--apply", "--timeout=1ns", "--admin="+f.address(1), dir)
	if !strings.Contains(r.stderr, "nothing was changed") {
		t.Errorf("recover printed %q", r.stderr)
	}
}

// TestRecoverDetectsUnresponsiveNode checks that a locked directory counts as a running node, even if that node hangs or its address
// is unknown.
func TestRecoverDetectsUnresponsiveNode(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	stopped, running := t.TempDir(), t.TempDir()
	writeDataDir(t, stopped, 1, 1)
	writeDataDir(t, running, 2, 1)
	for _, n := range f.nodes {
		n.server.Close()
	}
	lock, err := wal.Lock(vfs.OS{}, filepath.Join(running, "wal"))
	if err != nil {
		t.Fatal(err)
	}
	r := expect(t, 1, "recover", "--apply", "--admin="+f.address(1), stopped, running)
	if want := "the node using " + running + " did not report its status"; !strings.Contains(r.stderr, want) {
		t.Errorf("recover printed %q, want %q", r.stderr, want)
	}
	if err := lock.Close(); err != nil {
		t.Fatal(err)
	}
}

// writeDataDir writes the data directory of a stopped member of a cluster of three. ends has the last index of groups 1, 2, ….
func writeDataDir(t *testing.T, dir string, id uint64, ends ...uint64) {
	t.Helper()
	log, err := wal.Open(wal.Options{FS: vfs.OS{}, Dir: filepath.Join(dir, "wal"), SegmentBytes: 64 << 10,
		Identity: wal.Identity{ClusterID: "test", NodeID: id}})
	if err != nil {
		t.Fatal(err)
	}
	var updates []wal.Update
	for i, end := range ends {
		updates = append(updates, wal.Update{Group: uint64(i + 1), State: &wal.State{Term: 1, Commit: end},
			Mark: &wal.Mark{Index: end, Term: 1, ConfState: &raftpb.ConfState{Voters: []uint64{1, 2, 3}}}})
	}
	err = log.Append(updates, true)
	if err != nil || log.Close() != nil {
		t.Fatal(err)
	}
}

func TestRecoverComparesABackup(t *testing.T) {
	t.Parallel()
	f := newFake(t, 1, 1) // its log ends at index 12, term 7
	for at, want := range map[backup.Position]string{
		{Index: 13, Term: 7}: "ahead of all survivors in group 1: it ends at index 13, the survivors at 12",
		{Index: 99, Term: 6}: "the survivors have everything",
	} {
		path := saveBackup(t, "test", backup.Group{ID: 1, Position: at})
		if r := expect(t, 1, "recover", "--backup", path, "--admin="+f.address(1)); !strings.Contains(r.stderr, want) {
			t.Errorf("recover printed %q, want %q", r.stderr, want)
		}
	}
	if r := expect(t, 1, "recover", "--backup", saveBackup(t, "other", backup.Group{ID: 1}),
		"--admin="+f.address(1)); !strings.Contains(r.stderr, `the backup is from cluster "other"`) {
		t.Errorf("backup of another cluster: stderr = %q", r.stderr)
	}
}

// The log of group 2 starts after a lost snapshot, so only the backup contains the group.
func TestRecoverFindsALostGroupInABackup(t *testing.T) {
	t.Parallel()
	f := newFake(t, 1)
	f.nodes[1].server.Close()
	dir, first := t.TempDir(), backup.Position{Index: 1, Term: 1}
	writeDataDir(t, dir, 1, 1, 9)
	path := filepath.Join(t.TempDir(), "last night")
	if err := os.Rename(saveBackup(t, "test", backup.Group{ID: 2, Position: first}, backup.Group{ID: 1, Position: first}), path); err != nil {
		t.Fatal(err)
	}
	r := expect(t, 0, "recover", "--backup", path, "--admin="+f.address(1), dir)
	if !strings.Contains(r.stderr, "the backup contains group 2, which cannot be recovered from any survivor") ||
		!strings.Contains(r.stderr, "connect restore "+overview.ShellQuote(path)+" --id 1 --data ") {
		t.Errorf("recover printed %q", r.stderr)
	}
}

// saveBackup writes a backup with the states of groups.
func saveBackup(t *testing.T, cluster string, groups ...backup.Group) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "backup")
	file, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	w, err := backup.NewWriter(file, backup.Header{Cluster: cluster, Member: 1})
	for _, g := range groups {
		if err == nil {
			err = w.Begin(g)
		}
		if err == nil {
			_, err = fmt.Fprint(w, "state")
		}
	}
	if err != nil || w.Close() != nil || file.Close() != nil {
		t.Fatal(err)
	}
	return path
}

// Without directory arguments, recover uses those under the cluster file's data directory, except for renamed ones.
func TestRecoverFindsTheDirectories(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "cluster.toml")
	text := fmt.Sprintf("[cluster]\nid = \"test\"\n[node]\nid = 1\ndata = %q\n", filepath.Join(dir, "data"))
	addresses := porttest.Addresses(t, 9) // nothing listens there
	for i := range 3 {
		text += fmt.Sprintf("[[member]]\nid = %d\npeer = %q\nclient = %q\nadmin = %q\n", i+1, addresses[3*i],
			addresses[3*i+1], addresses[3*i+2])
	}
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"1", "2.before-20261222064845-4a32c3363236b4d3"} {
		writeDataDir(t, filepath.Join(dir, "data", name), 1, 1)
	}
	out := expect(t, 0, "recover", "--config", file).stdout
	want := "connect recover --apply --config " + overview.ShellQuote(file) + " " +
		overview.ShellQuote(filepath.Join(dir, "data", "1")) + "\n"
	if !strings.HasSuffix(out, want) {
		t.Errorf("recover printed %q, want %q at the end", out, want)
	}
}

// Members with expired certificates keep serving on open connections, so a TLS failure does not mean that they are down. Here TLS
// fails because they have no certificates.
func TestRecoverWithTLSFailure(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	f.nodes[1].server.Close()
	dir := t.TempDir()
	writeDataDir(t, filepath.Join(dir, "1"), 1, 1)
	other := porttest.Addresses(t, 6)
	text := "[cluster]\nid = \"test\"\n"
	for i := range 3 {
		text += fmt.Sprintf("[[member]]\nid = %d\npeer = %q\nclient = %q\nadmin = %q\n", i+1, other[2*i], other[2*i+1],
			f.address(uint64(i+1)))
	}
	file := filepath.Join(dir, "cluster.toml")
	write := func() {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write()
	text += expect(t, 0, "cert", "--config", file, "--dir", filepath.Join(dir, "certs")).stdout
	write()
	r := expect(t, 1, "recover", "--config", file, filepath.Join(dir, "1"))
	if !strings.Contains(r.stderr, "is running but did not report its status") {
		t.Errorf("recover printed %q", r.stderr)
	}
}

// An incorrect cluster file must not make running members appear lost.
func TestRecoverWithAWrongClusterFile(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	f.set(func() { f.leader = 2 })
	f.nodes[1].server.Close()
	dir := t.TempDir()
	writeDataDir(t, filepath.Join(dir, "1"), 1, 1)
	other := porttest.Addresses(t, 6)
	for _, test := range []struct {
		cluster    string
		two, three uint64 // the members at the addresses of members 2 and 3
		want       string
	}{
		{"test", 2, 3, "group 1 has a leader, member 2"},
		{"test", 3, 2, "group 1 has a leader, member 2"},
		{"tset", 2, 3, `belongs to cluster "test", but the cluster file or --admin refers to "tset"`},
	} {
		text := fmt.Sprintf("[cluster]\nid = %q\n", test.cluster)
		for i, at := range []uint64{1, test.two, test.three} {
			text += fmt.Sprintf("[[member]]\nid = %d\npeer = %q\nclient = %q\nadmin = %q\n", i+1, other[2*i], other[2*i+1],
				f.address(at))
		}
		file := filepath.Join(dir, "cluster.toml")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		r := expect(t, 1, "recover", "--config", file, filepath.Join(dir, "1"))
		if !strings.Contains(r.stderr, test.want) {
			t.Errorf("recover printed %q, want %q", r.stderr, test.want)
		}
	}
}
