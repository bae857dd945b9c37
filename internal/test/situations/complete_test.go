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

// The situations are taken from the source of package overview, so that there is no list to forget.
func TestEverySituationHasARowAndIsDocumented(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("../../operate/overview/*.go")
	if err != nil {
		t.Fatal(err)
	}
	declared := regexp.MustCompile(`\bSituation = "(.*)"`)
	unnamed := regexp.MustCompile(`Advice\{+(Member|Text|Command):.*`)
	page, rows, found := read(t, "../../../docs/incidents.md"), table(), map[string]bool{}
	for _, file := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		source := read(t, file)
		if advice := unnamed.FindString(source); advice != "" {
			t.Errorf("%s: an advice does not begin with its situation: %s", file, advice)
		}
		for _, match := range declared.FindAllStringSubmatch(source, -1) {
			name := match[1]
			found[name] = true
			if !slices.ContainsFunc(rows, func(r row) bool { return string(r.situation) == name }) {
				t.Errorf("%s has no row in the table of this package", name)
			}
			if !strings.Contains(page, "`"+name+"`") {
				t.Errorf("%s is not in the table of situations in docs/incidents.md", name)
			}
		}
	}
	for _, r := range rows {
		if !found[string(r.situation)] {
			t.Errorf("the declaration of %s was not found", r.situation)
		}
	}
}

// An alert sees single metrics, and a layer below overview sees one node. Neither can know whether a change of members, a restore
// or a recovery would help, so neither names one.
func TestOnlyOverviewAdvisesChanges(t *testing.T) {
	t.Parallel()
	changes := regexp.MustCompile(`(?m)^[^/\n]*"[^"\n]*(connect (member|recover|restore)|--attempt|or replace it).*`)
	for _, pattern := range []string{"docs/monitoring/alerts.yml", "node/*.go", "transport/*.go", "internal/raft/*/*.go", "server/*.go",
		"server/internal/*/*/*.go", "server/internal/*/*/*/*.go"} {
		files, err := filepath.Glob("../../../" + pattern)
		if err != nil || len(files) == 0 {
			t.Fatalf("%s: %d files, %v", pattern, len(files), err)
		}
		for _, file := range files {
			source := strings.ReplaceAll(read(t, file), "the same connect restore command", "") // one node can know that it was interrupted
			if line := changes.FindString(source); line != "" && !strings.HasSuffix(file, "_test.go") {
				t.Errorf("%s: %s", file, strings.TrimSpace(line))
			}
		}
	}
}
