package manual_test

import (
	"context"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/waittest"
)

var tutorial = flag.Bool("docs.tutorial", false, "run the tutorial")

// relaxedTimeouts is added to the cluster file of the tutorial. Its commands are sent without a session, so an election or a
// late response on a starved machine would make their outcome unknown.
const relaxedTimeouts = `
[raft]
election_ticks = 50
[limits]
request_timeout = "1m"
`

// prelude defines what a reader of the tutorial does by hand. The file $TERMINALS collects the output of the other terminals.
const prelude = `
set -euo pipefail
set -m
trap 'kill $(jobs -p) 2>/dev/null || true; wait; cat "$TERMINALS"' EXIT
curl() { command curl -sS "$@"; }
expect() { [[ $1 == "$2" ]] || { echo "got $1, want $2"; connect status; exit 1; }; }
await() { until grep -q -- "$1\$" "$TERMINALS"; do sleep 0.2; done; }
replace() { [[ $text == *"$1"* ]] || { echo "the file lacks $1"; exit 1; }; text=${text%%"$1"*}$2${text#*"$1"}; }
leader() { connect status --wait | awk '$2 == "leader" { print $1 }'; }
process() { grep "node $1 started as process" "$TERMINALS" | tail -n 1 | grep -o '[0-9]*$'; }
`

// sizeCheck requires that the data directories of all nodes take less than 150 MB. du fails if a node removes a file concurrently.
const sizeCheck = `
kib=$({ du -skc .connect/[1-4] || true; } | tail -n 1 | cut -f 1)
((kib > 0 && kib * 1024 < 150000000)) || { echo "the nodes store $kib KiB, want less than 150 MB"; exit 1; }
`

// TestTutorial follows the tutorial in a temporary directory. It runs the sh blocks, saves the complete Go files, applies the diffs
// to the service, appends the toml block to the cluster file, and waits until another terminal has printed the lines of each text block.
func TestTutorial(t *testing.T) {
	if !*tutorial {
		t.Skip("needs -docs.tutorial: it takes a minute and uses the tutorial's ports")
	}
	page, err := readPage("tutorial.md")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	bin := filepath.Join(dir, "bin")
	install := exec.Command("go", "build", "-buildvcs=false", "-o", bin+"/connect", repository+"/cmd/connect")
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	steps := []string{prelude}
	for _, block := range parseBlocks(string(page)) {
		language, code := block.language, block.code
		switch language {
		case "sh":
			steps = append(steps, tutorialSteps(t, block)...)
		case "text":
			for line := range strings.Lines(code) {
				steps = append(steps, "await "+quote(strings.TrimSpace(line)))
			}
		case "diff":
			steps = append(steps, editStep(code))
		case "toml":
			steps = append(steps, configStep(code))
		case "go": // TestGoCodeIsFromTheRepository compares the excerpts with the template.
			if strings.HasPrefix(code, "package ") {
				steps = append(steps, saveStep(t, block))
			}
		default:
			t.Fatalf("cannot test a block in the language %q", language)
		}
	}
	script := strings.Join(steps, "\n") + sizeCheck
	script = strings.ReplaceAll(script, "connect status --wait", "connect status --wait --timeout "+waittest.Max.String())
	ctx, cancel := context.WithTimeout(t.Context(), waittest.Max) // await has no limit of its own
	defer cancel()
	command := exec.CommandContext(ctx, "bash", "-c", script)
	command.Cancel = func() error { return command.Process.Signal(syscall.SIGTERM) } // so that the trap stops the nodes
	command.Dir = dir
	command.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"), "TERMINALS="+filepath.Join(dir, "terminals"))
	command.WaitDelay = time.Second
	if out, err := command.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

var (
	responsesSentence = regexp.MustCompile(`^The (?:response is|responses are) [^.]*`)
	codeSpan          = regexp.MustCompile("`([^`]+)`")
)

// tutorialSteps translates an sh block. The sentence after it has the responses to its requests. The paragraph before it may
// say to leave the last command running.
func tutorialSteps(t *testing.T, block codeBlock) (steps []string) {
	t.Helper()
	responses := codeSpan.FindAllStringSubmatch(responsesSentence.FindString(block.after), -1)
	for line := range strings.Lines(block.code) {
		command := strings.TrimSpace(line)
		switch {
		case command == "cd queue":
			command += "\n" + configStep(relaxedTimeouts)
		case command == "kill -9 PID":
			command = `killed=$(leader); kill -9 "$(process "$killed")"`
		case isRequest(command) && len(responses) == 0:
			t.Fatalf("the tutorial has no response for %s", command)
		case isRequest(command):
			command = strings.Replace(command, ":730N/", ":730$((killed % 3 + 1))/", 1)
			command, responses = expectStep(command, responses[0][1]), responses[1:]
		}
		steps = append(steps, command)
	}

	if strings.Contains(strings.ToLower(block.before), "leave it running") {
		steps[len(steps)-1] += ` >> "$TERMINALS" 2>&1 &`
	}
	return steps
}

func expectStep(request, response string) string {
	return `expect "$(` + request + `)" ` + quote(response)
}

// isRequest reports whether a command calls the service and prints the response.
func isRequest(command string) bool {
	return strings.HasPrefix(command, "curl ") || strings.HasPrefix(command, "go run ")
}

var saveAs = regexp.MustCompile("Save [a-z ]+ as `([^`]+)`:$")

// saveStep writes the code of a block to the file that the sentence before the block names.
func saveStep(t *testing.T, block codeBlock) string {
	t.Helper()
	match := saveAs.FindStringSubmatch(block.before)
	if match == nil {
		t.Fatalf("the page does not name a file for:\n%s", block.code)
	}
	return "printf %s " + quote(block.code) + " > " + quote(match[1])
}

// editStep applies all hunks of a diff to the service, and saves the file once.
func editStep(diff string) string {
	step := "text=$(< queue/queue.go)\n"
	for hunk := range strings.SplitSeq(diff, "@@\n") {
		var before, after string
		for line := range strings.Lines(hunk) {
			if line[0] != '+' {
				before += line[1:]
			}
			if line[0] != '-' {
				after += line[1:]
			}
		}
		step += "replace " + quote(before) + " " + quote(after) + "\n"
	}
	return step + `echo "$text" > queue/queue.go`
}

func configStep(toml string) string { return "echo " + quote(toml) + " >> cluster.toml" }

// quote returns s as one shell word.
func quote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }
