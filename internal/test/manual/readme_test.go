package manual_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/guidetest"
)

// readmePrelude removes the cluster if a command fails. Its curl retries safely, because a starved machine may hold an election.
const readmePrelude = `
trap '"$connect/scripts/cluster.sh" clean' EXIT
curl() { command curl -fsS --retry 8 -H "Idempotency-Key: $BASHPID" "$@"; }
expect() { [[ $1 == "$2" ]] || { echo "got $1, want $2"; exit 1; }; }
`

// TestReadme runs the commands of the README in their order, from step 1 on, in a module outside the checkout.
func TestReadme(t *testing.T) {
	if !*tutorial {
		t.Skip("only with -docs.tutorial: it needs the default ports")
	}
	page, err := os.ReadFile(repository + "/README.md")
	if err != nil {
		t.Fatal(err)
	}
	_, sections, hasStart := strings.Cut(string(page), "\n## 1. ")
	sections, _, hasEnd := strings.Cut(sections, "\n## Architecture\n")
	if !hasStart || !hasEnd {
		t.Fatal("the headings of README.md have changed")
	}

	dir := t.TempDir()
	steps := []string{readmePrelude}
	responses := []string{"1", "2", "3", "3"} // of the curl commands and the Go client, in order
	for _, block := range codeBlock.FindAllStringSubmatch(sections, -1) {
		language, code := block[1], block[2]
		if language == "go" {
			if strings.HasPrefix(code, "package ") {
				steps = append(steps, saveStep(t, sections, block[0], code))
			}
			continue
		}
		for line := range strings.Lines(strings.ReplaceAll(code, "../tally", quote(filepath.Join(dir, "tally")))) {
			if isRequest(line) {
				line, responses = strings.TrimSpace(line)+" # "+responses[0], responses[1:]
			}
			steps = append(steps, commandStep(line))
		}
	}
	if len(responses) > 0 {
		t.Fatalf("README.md has no requests for the responses %q", responses)
	}
	t.Log(guidetest.Run(t, repository, strings.Join(steps, "\n"), "CLUSTER_DIR="+filepath.Join(dir, "cluster"), "GOBIN="+dir))
}

// An interactive zsh passes a comment to the command as arguments.
func TestReadmeCommandsHaveNoComments(t *testing.T) {
	page, err := os.ReadFile(repository + "/README.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, block := range codeBlock.FindAllStringSubmatch(string(page), -1) {
		if language, code := block[1], block[2]; language == "sh" && strings.Contains(code, "#") {
			t.Errorf("these commands cannot be pasted into zsh:\n%s", code)
		}
	}
}
