package situations

import (
	"fmt"

	"github.com/connectraft/connect/internal/operate/overview"
)

func generationRows() []row {
	return []row{
		{situation: overview.EarlierGeneration, says: "start it on an empty one", byHand: emptyDisk(3), cause: func(d *drill) {
			d.backUp()
			d.restore(1, 1, 2)
			d.startMajorityFirst()
		}},
		{situation: overview.LaterGeneration, says: "start it on an empty one", byHand: emptyDisk(3), cause: func(d *drill) {
			d.backUp()
			d.restore(1, 3)
			d.startMajorityFirst()
		}},
		{situation: overview.GenerationsDiffer, says: "restore all of them from the same backup",
			cause: func(d *drill) {
				d.backUp()
				d.restore(1, 2)
				d.restore(2, 3)
				d.StartAll()
			},
			byHand: func(d *drill) {
				d.restore(1, 1, 2, 3)
				d.StartAll()
			}},
		{situation: overview.RestoredAgain, says: "start it on an empty one", byHand: emptyDisk(3), cause: func(d *drill) {
			d.backUp()
			d.restore(1, 1, 2, 3)
			d.StartAll()
			d.AwaitVoters()
			d.restore(1, 1, 2)
			d.startMajorityFirst()
		}},
	}
}

func (d *drill) backUp() { d.connect("backup --output " + overview.Word(d.file("backup"))) }

// restore ends all nodes, and replaces the directories of those with some ids by the backup.
func (d *drill) restore(attempt int, ids ...int) {
	kill(1, 2, 3)(d)
	for _, id := range ids {
		n := d.Nodes[id-1]
		d.Wipe(n)
		d.connect(fmt.Sprintf("restore %s --attempt %d --id %d --data %s", overview.Word(d.file("backup")), attempt, id, overview.Word(n.Dir)))
	}
}

// startMajorityFirst starts the third node when the others serve.
func (d *drill) startMajorityFirst() {
	d.Start(d.Nodes[0])
	d.Start(d.Nodes[1])
	d.Ready()
	d.StartAll()
}
