package situations

import (
	"fmt"
	"os"
	"strings"

	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/test/proctest"
)

func generationRows() []row {
	return []row{
		{situation: overview.EarlierGeneration, advice: "start it with an empty directory", manualFix: emptyDisk(3), cause: func(d *drill) {
			d.backUp()
			d.restore(1, 1, 2)
			d.startMajorityFirst()
		}},
		{situation: overview.EarlierGeneration, variant: "without its log", advice: "start it with an empty directory", manualFix: emptyDisk(3),
			cause: func(d *drill) {
				d.backUp()
				d.connect("snapshot 3")
				d.restore(1, 1, 2)
				deleteUnder("wal", 3)(d)
				d.startMajorityFirst()
			}},
		{situation: overview.LaterGeneration, advice: "keep a copy of every data directory", manualFix: emptyDisk(3), cause: func(d *drill) {
			d.backUp()
			d.restore(1, 3)
			d.startMajorityFirst()
		}},
		{situation: overview.GenerationMismatch, advice: "restore all of them from the newest backup",
			cause: func(d *drill) {
				d.backUp()
				d.restore(1, 2)
				d.restore(2, 3)
				d.StartAll()
			},
			manualFix: func(d *drill) {
				d.restore(1, 1, 2, 3)
				d.StartAll()
			}},
		{situation: overview.RestoredAgain, advice: "start it with an empty directory", manualFix: emptyDisk(3), cause: func(d *drill) {
			d.backUp()
			d.restore(1, 1, 2, 3)
			d.StartAll()
			d.AwaitVoters()
			d.connect("snapshot 3") // node 3 then loads its peers' old incarnations at startup, and rejects the new leader's messages
			d.restore(1, 1, 2)
			d.startMajorityFirst()
		}},
		{situation: overview.SplitBrain, advice: "a mistake, send them to members 1 2", command: "connect backup",
			cause: func(d *drill) {
				kill(1, 2, 3)(d)
				d.connect("recover --apply " + overview.ShellQuote(d.Nodes[2].Dir))
				d.StartAll()
			},
			then: func(d *drill) {
				if d.try("connect status"+d.flags) != 1 {
					d.t.Errorf("connect status did not exit with code 1:\n%s", d.shown)
				}
				if d.mustRun("connect backup verify split-3.backup"); !strings.Contains(d.shown, "from member 3") {
					d.t.Errorf("the backup is not from the recovered side:\n%s", d.shown)
				}
				emptyDisk(3)(d)
			}},
		{situation: overview.AheadOfLeader, cause: rollBackMajority, advice: "start it with an empty directory", manualFix: emptyDisk(3)},
	}
}

// rollBackMajority starts the first two nodes on older copies of their directories, and the third when they have a later term.
func rollBackMajority(d *drill) {
	for _, n := range d.Nodes[:2] {
		d.Kill(n)
		d.must(os.CopyFS(n.Dir+otherDir, os.DirFS(n.Dir)))
		d.Start(n)
		d.Ready()
	}
	d.write()
	d.write()
	d.connect("snapshot 3") // so that node 3's commit index survives a restart
	kill(1, 2)(d)
	own, _ := d.Nodes[2].Status()
	kill(3)(d)
	d.Nodes[0].Dir, d.Nodes[1].Dir = d.Nodes[0].Dir+otherDir, d.Nodes[1].Dir+otherDir
	for s := (proctest.Status{}); s.Term <= own.Term; s, _ = d.Nodes[0].Status() {
		kill(1, 2)(d)
		d.Start(d.Nodes[0])
		d.Start(d.Nodes[1])
		d.Ready()
	}
	for s := (proctest.Status{}); s.LastIndex <= own.LastIndex; s, _ = d.Nodes[0].Status() {
		d.write()
	}
	d.StartAll()
}

func (d *drill) backUp() { d.connect("backup --output " + overview.ShellQuote(d.file("backup"))) }

// restore kills all nodes, and restores those with the given IDs from the backup.
func (d *drill) restore(attempt int, ids ...int) {
	kill(1, 2, 3)(d)
	for _, id := range ids {
		n := d.Nodes[id-1]
		d.Wipe(n)
		d.connect(fmt.Sprintf("restore %s --attempt %d --id %d --data %s", overview.ShellQuote(d.file("backup")), attempt, id, overview.ShellQuote(n.Dir)))
	}
}

// startMajorityFirst starts the third node once the others are ready.
func (d *drill) startMajorityFirst() {
	d.Start(d.Nodes[0])
	d.Start(d.Nodes[1])
	d.Ready()
	d.StartAll()
}
