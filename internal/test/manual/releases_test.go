package manual_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/releasetest"
)

func TestChangelogListsTheReleases(t *testing.T) {
	page, err := readPage("../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	changelog, releases := string(page), releasetest.List(t, repository)

	table := "| release | date | commit |\n|---|---|---|\n"
	for _, release := range slices.Backward(releases) {
		commit := "–"
		if release.Commit != releasetest.Worktree {
			commit = release.Commit[:8]
		}
		table += fmt.Sprintf("| %s | %s | %s |\n", release.Version, release.Date, commit)
	}
	if !strings.Contains(changelog, table+"\n") {
		t.Errorf("CHANGELOG.md lacks the table of scripts/releases.txt:\n%s", table)
	}

	// The changelog describes one release: the next, or else the latest.
	latest, hasUnreleased := releases[len(releases)-1], strings.Contains(changelog, "\n## Unreleased\n")
	if !hasUnreleased && !strings.Contains(changelog, "\n## "+latest.Version+"\n") {
		t.Errorf("CHANGELOG.md has no section for %s", latest.Version)
	}
	if latest.Commit == releasetest.Worktree && hasUnreleased {
		t.Errorf("CHANGELOG.md has unreleased changes, so %s needs its hash in scripts/releases.txt", latest.Version)
	}
}

func TestReadmeNamesTheLatestRelease(t *testing.T) {
	readme, err := readPage("../README.md")
	if err != nil {
		t.Fatal(err)
	}
	releases := releasetest.List(t, repository)

	want := []string{releases[len(releases)-1].Version}
	if got := captured(`latest\s+release\s+is\s+\[([^\]]+)\]`, string(readme)); !slices.Equal(got, want) {
		t.Errorf("README.md calls %q the latest release, want %q", got, want)
	}
}
