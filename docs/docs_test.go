// Package docs_test holds the pages of this directory, and the README, against the code: every Go program in them is part of a
// file that is built, links lead somewhere, and the tutorial is carried out.
package docs_test

import (
	"context"
	"flag"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/waittest"
)

var tutorial = flag.Bool("docs.tutorial", false, "carry out the tutorial")

// pages returns the paths of all pages: those for users, those for maintainers, and the README.
func pages(t *testing.T) []string {
	t.Helper()
	all := []string{"../README.md"}
	for _, pattern := range []string{"*.md", "internals/*.md"} {
		found, err := filepath.Glob(pattern)
		if err != nil || len(found) == 0 {
			t.Fatalf("no page matches %s: %v", pattern, err)
		}
		all = append(all, found...)
	}
	return all
}

// blocks returns the code of a page in one language.
func blocks(t *testing.T, page, language string) (found []string) {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	rest := string(text)
	for {
		_, after, ok := strings.Cut(rest, "```"+language+"\n")
		if !ok {
			return found
		}
		code, next, ok := strings.Cut(after, "```")
		if !ok {
			t.Fatalf("%s: a block does not end", page)
		}
		found, rest = append(found, code), next
	}
}

// sources returns the text of every Go file of the repository.
func sources(t *testing.T) []string {
	t.Helper()
	return goFiles(t, "..", func(string) bool { return true })
}

// productSources returns the text of the Go files in and below a directory, without tests.
func productSources(t *testing.T, dir string) []string {
	t.Helper()
	return goFiles(t, dir, func(path string) bool {
		return !strings.HasSuffix(path, "_test.go") && !strings.Contains(path, "testdata")
	})
}

func goFiles(t *testing.T, dir string, wanted func(path string) bool) (all []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || filepath.Ext(path) != ".go" || !wanted(path) {
			return err
		}
		text, err := os.ReadFile(path)
		all = append(all, string(text))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// TestGoCodeIsFromTheRepository finds each piece of Go in the pages in a file that is built and tested.
func TestGoCodeIsFromTheRepository(t *testing.T) {
	files := sources(t)
	for _, page := range pages(t) {
		for _, code := range blocks(t, page, "go") {
			if !slices.ContainsFunc(files, func(text string) bool { return strings.Contains(text, code) }) {
				t.Errorf("%s: no file of the repository has\n%s", page, code)
			}
		}
	}
}

var (
	fenced  = regexp.MustCompile("(?s)```.*?```")
	heading = regexp.MustCompile(`(?m)^#+ (.*)$`)
	link    = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	noSlug  = regexp.MustCompile(`[^a-z0-9 _-]`)
	source  = regexp.MustCompile("`([a-z]+(?:/[a-z0-9]+)*/[a-z0-9_]+\\.go)`")
)

// anchors returns those that GitHub gives to the headings of a page.
func anchors(text string) (all []string) {
	for _, h := range heading.FindAllStringSubmatch(fenced.ReplaceAllString(text, ""), -1) {
		all = append(all, anchorOf(h[1]))
	}
	return all
}

func anchorOf(heading string) string {
	return strings.ReplaceAll(noSlug.ReplaceAllString(strings.ToLower(heading), ""), " ", "-")
}

// TestLinksLeadSomewhere follows each link from a page to a file of the repository, and to a heading there. Source files that
// a page names have to exist too.
func TestLinksLeadSomewhere(t *testing.T) {
	for _, page := range pages(t) {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range link.FindAllStringSubmatch(fenced.ReplaceAllString(string(text), ""), -1) {
			if strings.Contains(m[1], "://") {
				continue
			}
			path, anchor, _ := strings.Cut(m[1], "#")
			to := page
			if path != "" {
				to = filepath.Join(filepath.Dir(page), path)
			}
			target, err := os.ReadFile(to)
			if err != nil || anchor != "" && !slices.Contains(anchors(string(target)), anchor) {
				t.Errorf("%s: %s leads nowhere", page, m[1])
			}
		}
		for _, m := range source.FindAllStringSubmatch(string(text), -1) {
			if _, err := os.Stat(filepath.Join("..", m[1])); err != nil && page != "tutorial.md" { // which names files of a new service
				t.Errorf("%s names %s, which does not exist", page, m[1])
			}
		}
	}
}

// patient is added to the cluster file of the tutorial. Its commands are sent without a session, so an election that a starved
// machine brings about, or a late answer, would make their outcome unknown. Small segments spare the disk.
const patient = `
[raft]
election_ticks = 50
[limits]
request_timeout = "1m"
[log]
segment = "2MiB"
`

// TestTutorial carries out every command of the tutorial, in a directory of its own, and compares what it prints with the
// comments after the commands.
func TestTutorial(t *testing.T) {
	if !*tutorial {
		t.Skip("only with -docs.tutorial: it takes a minute, and the ports of the tutorial")
	}
	dir := t.TempDir()
	bin := filepath.Join(dir, "bin")
	if out, err := exec.Command("go", "build", "-o", bin+"/connect", "../cmd/connect").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	script := "set -euo pipefail\nset -m\ntrap 'kill $(jobs -p) 2>/dev/null || true; wait' EXIT\n" +
		"curl() { command curl -sS \"$@\"; }\n"
	for _, code := range blocks(t, "tutorial.md", "sh") {
		script += expecting(code)
	}
	script = strings.ReplaceAll(script, "connect status --wait", "connect status --wait --timeout "+waittest.Max.String())
	before, after, ok := strings.Cut(script, "connect dev |")
	if !ok {
		t.Fatal("the tutorial does not start connect dev")
	}
	script = before + "cat >> cluster.toml <<'END'\n" + patient + "END\nconnect dev |" + after
	ctx, cancel := context.WithTimeout(t.Context(), waittest.Max) // the tutorial waits for a line of connect dev without a limit
	defer cancel()
	command := exec.CommandContext(ctx, "bash", "-c", script)
	command.Cancel = func() error { return command.Process.Signal(syscall.SIGTERM) } // so that the trap ends the nodes
	command.Dir = dir
	command.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"))
	command.WaitDelay = time.Second
	if out, err := command.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// expecting makes a command whose line ends with a comment fail if it prints something else.
func expecting(code string) string {
	var b strings.Builder
	for line := range strings.Lines(code) {
		command, want, ok := strings.Cut(strings.TrimSuffix(line, "\n"), " # ")
		if !ok || !strings.HasPrefix(command, "curl ") {
			b.WriteString(line)
			continue
		}
		b.WriteString("got=$(" + strings.TrimSpace(command) + ") && [[ $got == '" + want + "' ]] || " +
			"{ echo \"" + strings.ReplaceAll(strings.TrimSpace(command), `"`, `\"`) + ": $got, want " +
			strings.ReplaceAll(want, `"`, `\"`) + "\"; connect status; exit 1; }\n")
	}
	return b.String()
}

// TestTheFirstServiceIsShort holds the service of the README to a length that is read at a glance.
func TestTheFirstServiceIsShort(t *testing.T) {
	lines := 0
	for _, file := range []string{"../example/seats/main.go", "../example/seats/seats/seats.go"} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		lines += strings.Count(string(text), "\n")
	}
	if lines > 60 {
		t.Errorf("%d lines, want at most 60", lines)
	}
	readme, err := os.ReadFile("../README.md")
	if err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(string(readme), "\n"); n > 200 {
		t.Errorf("README.md has %d lines, want at most 200", n)
	}
}
