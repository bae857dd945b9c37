package main_test

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
)

// Member 2 replaces the only member of a cluster that backup --follow is copying.
func TestFollowFindsReplacedMembers(t *testing.T) {
	t.Parallel()
	for _, source := range []string{"membership", "cluster file"} {
		t.Run(source, func(t *testing.T) {
			t.Parallel()
			f, dir, file := newFake(t, 1, 1), t.TempDir(), filepath.Join(t.TempDir(), "cluster.toml")
			configure := func(m admin.Member) {
				must(os.WriteFile(file, fmt.Appendf(nil, "[cluster]\nid = \"test\"\n[[member]]\nid = %d\npeer = %q\nclient = %q\nadmin = %q\n",
					m.ID, m.Peer, m.Client, m.Admin), 0o600))
			}
			configure(f.nodes[1].self)
			followedFile(t, dir, 1, map[uint64]uint64{1: 10})
			var polls [3]atomic.Int64 // by member
			f.set(func() {
				f.backup = func(member uint64, w io.Writer) {
					polls[member].Add(1)
					b, _ := backup.NewWriter(w, backup.Header{Cluster: "test", Member: member, Taken: time.Now()})
					_ = b.Close() // the command may have exited
				}
			})
			awaitPolls := func(member int, count int64) {
				t.Helper()
				want := polls[member].Load() + count
				proctest.Within(t, waittest.Max, fmt.Sprint("a poll of member ", member), func() bool { return polls[member].Load() >= want })
			}
			follower := exec.Command(proctest.Self(t), "backup", "--follow", dir, "--whole", "1000000h", "--config", file)
			must(follower.Start())
			t.Cleanup(func() { _, _ = follower.Process.Kill(), follower.Wait() })
			awaitPolls(1, 1)

			successor := f.add(t, 2, admin.StateServing).self
			if source == "membership" {
				f.set(func() { f.groups[1].Voters = append(f.groups[1].Voters, successor) })
				awaitPolls(1, 2)
			} else {
				configure(successor)
			}
			f.nodes[1].server.Close()
			f.set(func() { f.groups[1].Voters = []admin.Member{successor} })
			awaitPolls(2, 1)
		})
	}
}
