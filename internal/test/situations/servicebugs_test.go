package situations

import (
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/resptest"
)

func serviceRows() []row {
	return []row{
		{situation: overview.ServiceStopped, variant: "1 node", advice: "Restart the node", manualFix: fixBug(panics), cause: func(d *drill) {
			d.enableBug(d.Nodes[2], panics)
			d.write()
		}},
		{situation: overview.ServiceStopped, variant: "3 nodes", advice: "fix the program", manualFix: fixBug(panics), cause: func(d *drill) {
			for _, n := range d.Nodes {
				d.enableBug(n, panics)
			}
			d.await("a write has stopped two nodes", func() bool {
				stopped := 0
				for _, n := range d.Nodes {
					if n.Report().Stop != nil {
						stopped++
					} else if conn, err := resptest.Dial(n.Client); err == nil {
						_, _ = conn.Write([]byte("incr\r\n")) // no reply is expected
						d.t.Cleanup(func() { _ = conn.Close() })
					}
				}
				return stopped >= 2
			})
		}},
		{situation: overview.NotReady, advice: "its status shows the reason", command: statusWait,
			cause: func(d *drill) {
				d.Kill(d.Nodes[2])
				d.enableBug(d.Nodes[2], hangs)
				d.write()
				d.StartAll()
			},
			manualFix: func(d *drill) { d.must(os.Remove(d.Nodes[2].Dir + hangs)) }},
		{situation: overview.NotReady, variant: "all nodes hang", advice: "is the leader but is not serving", command: statusWait,
			cause: func(d *drill) {
				for _, n := range d.Nodes {
					d.enableBug(n, hangs)
				}
				d.await("the members are blocked in a command", func() bool {
					if conn, err := resptest.Dial(d.Nodes[0].Client); err == nil {
						_, _ = conn.Do("incr", time.Second) // no reply is expected
						conn.Close()
					}
					d.try("connect status" + d.flags)
					return strings.Contains(d.shown, "in a write (incr); a restart runs it again")
				})
			},
			manualFix: func(d *drill) {
				for _, n := range d.Nodes {
					d.must(os.Remove(n.Dir + hangs))
				}
			}},
		{situation: overview.SnapshotsFail, advice: "failed: a mistake", manualFix: fixBug(failsSnapshots), cause: func(d *drill) {
			d.enableBug(d.Nodes[0], failsSnapshots)
			d.write()
			for range 2 {
				d.wantFailure("snapshot 1")
			}
			d.wantFailure("status")
			d.connect("status --wait")
		}},
		{situation: overview.PartlyRestored, advice: "the only copy", cause: func(d *drill) {
			d.Kill(d.Nodes[0])
			d.must(os.Mkdir(unreadDir(d), 0o700))
			d.must(os.WriteFile(filepath.Join(unreadDir(d), "kept.snap"), nil, 0o600))
			d.StartAll()
			d.connect("status --wait --may-differ")
			d.wantFailure("status --wait")
		}, manualFix: func(d *drill) { d.must(os.RemoveAll(unreadDir(d))) }},
		{situation: overview.MembersDiverged, advice: "Member 3 has diverged from the majority", manualFix: fixBug(miscounts), cause: func(d *drill) {
			d.enableBug(d.Nodes[2], miscounts)
			d.await("the members detect the divergence", func() bool {
				d.write()
				return len(d.Nodes[2].Report().Differing) > 0
			})
		}},
	}
}

// unreadDir is where release 0.13 keeps a snapshot that the first node has restored only in part.
func unreadDir(d *drill) string { return filepath.Join(d.Nodes[0].Dir, "snap", "unread-1") }

func (d *drill) wantFailure(command string) {
	if d.try("connect "+command+d.flags) == 0 {
		d.t.Fatalf("connect %s succeeded:\n%s", command, d.shown)
	}
}

// enableBug enables a bug in a node's service.
func (d *drill) enableBug(n *proctest.Node, bug string) {
	d.must(os.WriteFile(n.Dir+bug, nil, 0o600))
}

// fixBug disables a bug, and restarts the nodes that had it.
func fixBug(bug string) func(*drill) {
	return func(d *drill) {
		for _, n := range d.Nodes {
			if os.Remove(n.Dir+bug) == nil {
				d.Kill(n)
			}
		}
		d.StartAll()
	}
}
