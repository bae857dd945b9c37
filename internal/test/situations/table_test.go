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

// row is a test case that causes a situation in a healthy cluster, and resolves it using only the advice of connect status.
type row struct {
	situation overview.Situation
	variant   string // distinguishes rows with the same situation

	nodes        int    // defaults to three
	replaceAfter string // defaults to one second
	config       string // appended to the cluster file, starting inside the [raft] table
	secure       bool   // enables TLS and users; proctest's admin requests then do not work
	hasTable     bool   // the nodes run tableService
	mounts       bool   // cause mounts a file system, so the row runs only with -processes

	cause     func(*drill)
	advice    string       // a substring of the expected advice
	manualFix func(*drill) // optional manual steps that the advice describes
	command   string       // prefix of the suggested command, if any; it runs after manualFix, and must succeed
	then      func(*drill) // optional follow-up steps that the command or connect status prints
}

func table() []row {
	return slices.Concat(
		bootRows(),
		lowDiskRows(),
		memoryRows(),
		keyRows(),

		backlogRows(),
		conflictRows(),
		memberRows(),
		movedRows(),
		slowRows(),
		fileRows(),
		accessRows(),
		serviceRows(),
		indexRows(),
		fullDiskRows(),
		generationRows(),
		lostGroupRows(),

		newDiskRows(), rotatedRows(),
		corruptionRows(),
	)
}

// TestAdviceResolvesSituation causes each situation, follows the advice of connect status, and checks that the cluster becomes
// healthy. It runs only the first row of each situation, and none that mounts a file system.
func TestAdviceResolvesSituation(t *testing.T) {
	first, _ := splitTable()
	runRows(t, first[:fulltest.Count(2, len(first))])
}

func TestAdviceResolvesSituationVariants(t *testing.T) {
	proctest.Long(t)
	_, others := splitTable()
	runRows(t, others)
}

// splitTable returns the rows of TestAdviceResolvesSituation, and the other rows.
func splitTable() (first, others []row) {
	seen := map[overview.Situation]bool{}
	for _, r := range table() {
		if seen[r.situation] || r.mounts {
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
			command := d.awaitAdvice(r.situation, r.advice)
			if !strings.HasPrefix(command, r.command) || (command == "") != (r.command == "") {
				t.Fatalf("command = %q, want %q", command, r.command)
			}
			if r.manualFix != nil {
				r.manualFix(d)
			}
			if command != "" {
				d.mustRun(command)
			}
			if r.then != nil {
				r.then(d)
			}
			d.awaitHealthy()
		})
	}
}
