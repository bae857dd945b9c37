package situations

import (
	"strings"

	"github.com/connectraft/connect/internal/operate/overview"
)

// emptyDisk restarts the nodes with the given IDs on empty directories.
func emptyDisk(ids ...int) func(*drill) {
	return func(d *drill) {
		for _, id := range ids {
			d.Wipe(d.Nodes[id-1])
		}
		d.StartAll()
	}
}

func newDiskRows() []row {
	return []row{
		{situation: overview.NewDisk, replaceAfter: "1h", cause: emptyDisk(3), advice: "will rejoin automatically", command: statusWait,
			manualFix: func(d *drill) { // shorten replace_after only now, so that it cannot expire before connect status runs
				d.Kill(d.Nodes[2])
				d.edit(d.Nodes[2], `"1h"`, `"1s"`)
				d.StartAll()
			}},
		{situation: overview.NewDisk, variant: "replaced manually", replaceAfter: "1h", cause: emptyDisk(3),
			advice:  "admit the new disk immediately",
			command: "connect member replace 3="},
		{situation: overview.NewDiskWaiting, secure: true, replaceAfter: "never", cause: emptyDisk(3),
			advice: "its previous disk is permanently lost", command: "connect member replace 3="},
		{situation: overview.NeedsNewID, cause: loseHighID, advice: "a previously unused ID", command: "connect member replace 70000=",
			manualFix: func(d *drill) {
				d.Kill(d.Nodes[3])
				d.Become(d.Nodes[3], 5)
				d.StartAll()
			}},
		{situation: overview.LogsLost, cause: loseTwoLogs, advice: "stop all nodes", manualFix: kill(1, 2, 3), command: "connect recover /",
			then: recoverAndAddMembers},
	}
}

// recoverAndAddMembers follows the steps that a dry run of connect recover has printed.
func recoverAndAddMembers(d *drill) {
	recoverAndStart(d)
	d.mustRun(d.printed("connect member add"))
}

// recoverAndStart applies the recovery that a dry run has printed, and starts all nodes.
func recoverAndStart(d *drill) {
	d.mustRun(d.printed("connect recover --apply"))
	d.StartAll()
	for _, n := range d.Nodes {
		d.Await("the node has started", func() bool { return n.Report().Self.ID != 0 })
	}
}

// loseHighID adds a member whose id is too high for random replica IDs, and restarts it on an empty directory.
func loseHighID(d *drill) {
	n := d.Add(1)[0]
	d.Become(n, 70000)
	d.Start(n)
	d.connect("member add " + n.Admin)
	d.LoseDirectory(n)
	d.Start(n)
}

// loseTwoLogs wipes both followers. The leader keeps its log, which has every acknowledged write.
func loseTwoLogs(d *drill) {
	survivor := d.AwaitLeader()
	for _, n := range d.Nodes {
		if n != survivor {
			d.Wipe(n)
		}
	}
	d.StartAll()
	d.awaitAdvice(overview.LogsLost, "")
	if strings.Contains(d.shown, "--attempt") {
		d.t.Errorf("connect status suggests --attempt, want only the cluster-wide advice:\n%s", d.shown)
	}
}
