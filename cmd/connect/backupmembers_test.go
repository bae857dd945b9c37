package main_test

import (
	"context"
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

// Member 1, the source of backup --follow, returns with another history while member 2 serves.
func TestFollowLeavesASourceWithAnotherHistory(t *testing.T) {
	t.Parallel()
	for name, other := range map[string]backup.Header{
		"emptied":  {Incarnations: map[uint64]uint64{1: 2}},
		"restored": {Generation: "20270101000000-0123456789abcdef"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f, dir := newFake(t, 2, 1), t.TempDir()
			followedFile(t, dir, 1, map[uint64]uint64{1: 10})
			ctx, stop := context.WithTimeout(t.Context(), waittest.Max)
			defer stop()

			f.set(func() {
				f.nodes[2].state = admin.StateWaiting
				f.backup = func(member uint64, w io.Writer) {
					h := backup.Header{Incarnations: map[uint64]uint64{1: 1}}
					if member == 2 {
						stop()
					} else if f.nodes[1].state != admin.StateServing {
						h = other
					}
					f.nodes[1].state, f.nodes[2].state = admin.StateWaiting, admin.StateServing

					h.Cluster, h.Member, h.Taken = "test", member, time.Now()
					b, _ := backup.NewWriter(w, h)
					_ = b.Close() // the command may have exited
				}
			})
			out, err := exec.CommandContext(ctx, proctest.Self(t), "backup", "--follow", dir,
				"--whole", "1000000h", "--admin", f.address(1)).CombinedOutput()
			if ctx.Err() != context.Canceled {
				t.Errorf("the backup ended before it reached member 2: %v\n%s", err, out)
			}
		})
	}
}
