package manual_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/guidetest"
)

// readmePrelude removes the cluster if a command fails. Its curl retries safely, because a starved machine may hold an election.
const readmePrelude = `
trap '"$connect/scripts/cluster.sh" clean' EXIT
curl() { command curl -fsS --retry 8 -H "Idempotency-Key: $request" "$@"; }
expect() { [[ $1 == "$2" ]] || { echo "got $1, want $2"; exit 1; }; }
`

// TestReadme runs the commands of the README in bash, with the default ports.
func TestReadme(t *testing.T) {
	if !*tutorial {
		t.Skip("only with -docs.tutorial: it needs the default ports")
	}
	script, env := readmeScript(t)
	t.Log(guidetest.Run(t, repository, script, env...))
}

// readmeScript returns the commands of the README in their order, from step 1 on, and the variables that they need. They run in the
// repository's root, and create a module outside the checkout.
func readmeScript(t *testing.T) (script string, env []string) {
	t.Helper()
	page, err := os.ReadFile(repository + "/README.md")
	if err != nil {
		t.Fatal(err)
	}
	_, sections, hasStart := strings.Cut(string(page), "\n## 1. ")
	if !hasStart {
		t.Fatal("the headings of README.md have changed")
	}

	dir := t.TempDir()
	steps := []string{readmePrelude}
	responses := []string{"1", "2", "3", "3"} // of the curl commands and the Go client, in order
	for _, block := range parseBlocks(sections) {
		if block.language == "go" {
			if strings.HasPrefix(block.code, "package ") {
				steps = append(steps, saveStep(t, block))
			}
			if strings.HasPrefix(block.code, "package ballot\n") { // Step 1 also saves the program at the top of the page.
				steps = append(steps, "printf %s "+quote(blocks(t, "../README.md", "go")[0])+" > main.go")
			}
			continue
		}

		for line := range strings.Lines(strings.ReplaceAll(block.code, "../tally", quote(filepath.Join(dir, "tally")))) {
			command := strings.TrimSpace(line)
			if isRequest(command) {
				steps = append(steps, fmt.Sprint("request=", len(steps)))
				command, responses = expectStep(command, responses[0]), responses[1:]
			}
			steps = append(steps, command)
		}
		steps = append(steps, "[[ $? == 0 ]]") // the option -e ignores a failure before &&
	}
	if len(responses) > 0 {
		t.Fatalf("README.md has no requests for the responses %q", responses)
	}
	return strings.Join(steps, "\n"), []string{"CLUSTER_DIR=" + filepath.Join(dir, "cluster"), "GOBIN=" + dir}
}
