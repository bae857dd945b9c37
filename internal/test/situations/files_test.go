package situations

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/connectraft/connect/internal/operate/overview"
)

// deleteUnder deletes a path in the data directories of running nodes. An empty path deletes the entire directory.
func deleteUnder(part string, ids ...int) func(*drill) {
	return func(d *drill) {
		for _, id := range ids {
			d.must(os.RemoveAll(filepath.Join(d.Nodes[id-1].Dir, part)))
		}
	}
}

func restartThird(d *drill) {
	kill(3)(d)
	d.StartAll()
}

func fileRows() []row {
	return []row{
		{situation: overview.LogDeleted, cause: deleteUnder("", 3), advice: "Otherwise restart the member", manualFix: restartThird,
			command: statusWait},
		{situation: overview.LogDeleted, variant: "on two nodes", advice: "when to restart the next", cause: deleteUnder("", 2, 3),
			manualFix: func(d *drill) {
				kill(2)(d)
				d.StartAll()
			},
			then: func(d *drill) {
				command := d.awaitAdvice(overview.LogDeleted, "To wait until all members are ready")
				restartThird(d)
				d.mustRun(command)
			}},
		{situation: overview.AllLogsDeleted, cause: deleteUnder("", 1, 2, 3), advice: "Do not stop", command: "connect backup",
			then: func(d *drill) {
				kill(1, 2, 3)(d)
				deleteUnder("", 1, 2, 3)(d)
				for _, n := range d.Nodes {
					d.mustRun(fmt.Sprintf("connect restore rescue.backup --id %d --data %s%s", n.ID, overview.ShellQuote(n.Dir), d.flags))
				}
				d.StartAll()
			}},
		{situation: overview.SnapshotsDenied, advice: syscall.ENOTDIR.Error(), manualFix: deleteUnder("snap", 3), cause: func(d *drill) {
			deleteUnder("snap", 3)(d)
			d.must(os.WriteFile(filepath.Join(d.Nodes[2].Dir, "snap"), nil, 0o600)) // unlike permissions, this also blocks root
			d.try("connect snapshot 3" + d.flags)
		}},
		{situation: overview.LearnerDown, advice: "remove it", command: "connect member remove 4", cause: func(d *drill) {
			learner := d.Add(1)[0]
			d.Start(learner)
			d.connect("member add --learner " + learner.Admin)
			d.Kill(learner)
		}},
	}
}
