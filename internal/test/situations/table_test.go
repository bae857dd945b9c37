package situations

import (
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/proctest"
)

// row brings a situation about in a healthy cluster, and gets out of it by doing what connect status says and nothing else.
type row struct {
	situation overview.Situation
	variant   string // tells the rows of one situation apart

	nodes        int    // 0 = three
	replaceAfter string // "" = a second
	config       string // more of the cluster file, beginning in the table [raft]
	secure       bool   // TLS and users. The methods of proctest that ask an admin port do not work then

	cause   func(*drill)
	says    string       // a part of the advice
	byHand  func(*drill) // what the words ask for; nil = nothing
	command string       // how the printed command begins; "" = there is none. It is pasted after byHand, and must succeed
	then    func(*drill) // the steps that the command, or connect status, names next; nil = none
}

func table() []row {
	return slices.Concat(
		bootRows(),
		shortDiskRows(),
		memoryRows(),

		conflictRows(),
		memberRows(),
		movedRows(),
		slowRows(),
		fileRows(),
		accessRows(),
		serviceRows(),
		fullDiskRows(),
		generationRows(),

		newDiskRows(), rotatedRows(),
		corruptionRows(),
	)
}

// TestNextStepHelps runs the first row of each situation.
func TestNextStepHelps(t *testing.T) {
	first, _ := splitTable()
	runRows(t, first[:fulltest.Count(3, len(first))])
}

func TestNextStepHelpsInVariants(t *testing.T) {
	proctest.Long(t)
	_, others := splitTable()
	runRows(t, others)
}

// splitTable returns the first row of each situation, and the other rows.
func splitTable() (first, others []row) {
	seen := map[overview.Situation]bool{}
	for _, r := range table() {
		if seen[r.situation] {
			others = append(others, r)
		} else {
			first = append(first, r)
		}
		seen[r.situation] = true
	}
	return first, others
}

func runRows(t *testing.T, rows []row) {
	if runtime.GOOS == "windows" {
		t.Skip("commands are printed for a POSIX shell")
	}
	t.Parallel()
	for _, r := range rows {
		t.Run(strings.TrimSpace(string(r.situation)+" "+r.variant), func(t *testing.T) {
			t.Parallel()
			d := newDrill(t, &r)
			r.cause(d)
			command := d.advised(r.situation, r.says)
			if !strings.HasPrefix(command, r.command) || (command == "") != (r.command == "") {
				t.Fatalf("the command is %q, want %q", command, r.command)
			}
			if r.byHand != nil {
				r.byHand(d)
			}
			if command != "" {
				d.paste(command)
			}
			if r.then != nil {
				r.then(d)
			}
			d.awaitWell()
		})
	}
}
