package situations

import (
	"strings"

	"github.com/connectraft/connect/internal/operate/overview"
)

func lostGroupRows() []row {
	return []row{{situation: overview.GroupLost, hasTable: true, cause: recoverFromIncompleteLearner,
		advice: "no running member: 20.", command: "connect group remove 20 "},
		{situation: overview.GroupLost, variant: "on disk", hasTable: true, cause: recoverFromIncompleteLearner,
			config: smallSegments + "[state]\nstorage = \"disk\"\n", advice: "no running member: 20.", command: "connect group remove 20 "}}
}

// recoverFromIncompleteLearner adds a learner to only one of two groups, and then loses all voters.
func recoverFromIncompleteLearner(d *drill) {
	learner := d.Add(1)[0]
	d.enableBug(learner, usesTable)
	d.Start(learner)
	d.connect("group create 20")
	if d.connect("member add --group 1 --learner " + learner.Admin); !strings.Contains(d.shown, "member 4 does not replicate group 20") {
		d.t.Errorf("connect member add did not warn:\n%s", d.shown)
	}
	d.Await("the learner has the new catalog", func() bool { return len(learner.Report().Unjoined) > 0 })
	d.connect("snapshot 4") // the entry is then durable
	d.connect("status --wait")
	d.printed("connect member add --learner " + learner.Admin)
	d.backUp()

	kill(1, 2, 3, 4)(d)
	d.connect("recover --backup " + overview.ShellQuote(d.file("backup")) + " " + overview.ShellQuote(learner.Dir))
	if !strings.Contains(d.shown, "no survivor has group 20;") || !strings.Contains(d.shown, "the backup contains group 20") {
		d.t.Errorf("the dry run does not name the lost group:\n%s", d.shown)
	}
	d.connect("recover --apply " + overview.ShellQuote(learner.Dir))
	d.printed("connect group remove 20 ")
	d.Start(learner)
}
