package situations

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// The situations are parsed from the source of package overview, so no separate list needs maintenance.
func TestEverySituationHasARow(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("../../operate/overview/*.go")
	if err != nil {
		t.Fatal(err)
	}
	declared := regexp.MustCompile(`\bSituation = "(.*)"`)
	unnamed := regexp.MustCompile(`Advice\{+(Member|Text|Command):.*`)
	rows, found := table(), map[string]bool{}
	for _, file := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		source := read(t, file)
		if advice := unnamed.FindString(source); advice != "" {
			t.Errorf("%s: advice does not start with its situation: %s", file, advice)
		}
		for _, match := range declared.FindAllStringSubmatch(source, -1) {
			name := match[1]
			found[name] = true
			if !slices.ContainsFunc(rows, func(r row) bool { return string(r.situation) == name }) {
				t.Errorf("%s has no row in the table of this package", name)
			}
		}
	}
	for _, r := range rows {
		if !found[string(r.situation)] {
			t.Errorf("the declaration of %s was not found", r.situation)
		}
	}
}

// Only package overview may suggest a membership change, restore or recovery, because that needs a view of the entire cluster.
// Alerts are based on single metrics, and the lower-level packages on the state of one node.
func TestOnlyOverviewAdvisesChanges(t *testing.T) {
	t.Parallel()
	changes := regexp.MustCompile(`(?m)^[^/\n]*"[^"\n]*(connect (member|recover|restore)|--attempt|or replace it).*`)
	for _, pattern := range []string{"docs/monitoring/alerts.yml", "node/*.go", "node/internal/*/*.go", "transport/*.go",
		"internal/engine/*/*.go", "internal/engine/*/*/*.go",
		"internal/check/divergence/*.go", "internal/check/replaycheck/*.go",
		"server/*.go", "server/internal/*/*/*.go", "server/internal/*/*/*/*.go"} {
		files, err := filepath.Glob("../../../" + pattern)
		if err != nil || len(files) == 0 {
			t.Fatalf("%s: %d files, %v", pattern, len(files), err)
		}
		for _, file := range files {
			source := strings.ReplaceAll(read(t, file), "the same connect restore command", "") // one node can detect that it was interrupted
			// A sole voter has the view of the entire cluster, and has no status once its start has failed.
			source = strings.ReplaceAll(source, "only voter, so its log cannot be repaired from a peer; run connect recover", "")
			if line := changes.FindString(source); line != "" && !strings.HasSuffix(file, "_test.go") {
				t.Errorf("%s has advice that belongs in package overview: %s", file, strings.TrimSpace(line))
			}
		}
	}
}
