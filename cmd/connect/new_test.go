package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/fulltest"
)

// runIn runs the command line in a directory.
func runIn(t *testing.T, dir string, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	t.Chdir(dir)
	var out, errors bytes.Buffer
	code = run(t.Context(), args, &out, &errors)
	return code, out.String(), errors.String()
}

// testedCheckout is determined before any test changes the working directory.
var testedCheckout, _ = filepath.Abs("../..")

// newCommand returns the arguments of connect new. They name the checkout only if the binary cannot find it, because of -trimpath.
func newCommand(name string) []string {
	if _, file, _, _ := runtime.Caller(0); !filepath.IsAbs(file) {
		return []string{"new", name, "--source", testedCheckout}
	}
	return []string{"new", name}
}

// TestInit checks that init writes valid cluster files, and never overwrites an existing one.
func TestInit(t *testing.T) {
	for _, test := range []struct {
		hosts    []string
		isPublic bool
		client   string // the last member's client address
	}{
		{[]string{"127.0.0.1", "127.0.0.1", "127.0.0.1"}, false, "127.0.0.1:7003"},
		{[]string{"10.0.0.1", "10.0.0.2", "10.0.0.1"}, true, "10.0.0.1:7002"},
		{[]string{"::1", "db-1.example.com"}, true, "db-1.example.com:7001"},
	} {
		dir := t.TempDir()
		code, stdout, stderr := runIn(t, dir, append([]string{"init", "--http"}, test.hosts...)...)
		if code != cli.ExitOK {
			t.Fatalf("%v: exit code %d: %s", test.hosts, code, stderr)
		}
		if want := "-id N -data data/N"; !strings.Contains(stdout, want) { // nodes on one machine cannot share a directory
			t.Errorf("%v: got %q, want %q in it", test.hosts, stdout, want)
		}
		if strings.Contains(stdout, "connect cert --config cluster.toml") != test.isPublic {
			t.Errorf("%v: got %q, want the steps for TLS and users only beyond loopback", test.hosts, stdout)
		}
		c, err := config.Load(filepath.Join(dir, "cluster.toml"), config.Overrides{})
		if err != nil {
			t.Fatal(err)
		}
		if want := config.Default().Log.Segment; c.Log.Segment != want {
			t.Errorf("%v: log.segment = %d, want the default, %d", test.hosts, c.Log.Segment, want)
		}
		last := c.Members[len(c.Members)-1]
		if len(c.Members) != len(test.hosts) || c.Listen.Public != test.isPublic || last.Client != test.client ||
			last.HTTP == "" {
			t.Errorf("%v: %v", test.hosts, c)
		}
		if code, _, stderr := runIn(t, dir, "init", "127.0.0.1"); code != cli.ExitFailed || !strings.Contains(stderr, "exists") {
			t.Errorf("second init: exit code %d: %s", code, stderr)
		}
	}
	for _, bad := range []string{"a b", "10.0.0.1:7001/x", ""} {
		if code, _, stderr := runIn(t, t.TempDir(), "init", bad); code != cli.ExitUsage || stderr == "" {
			t.Errorf("host %q: exit code %d: %s", bad, code, stderr)
		}
	}
}

// TestNewRejectsInvalidNames covers invalid package names and existing directories.
func TestNewRejectsInvalidNames(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "taken"), 0o755); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]int{"taken": cli.ExitFailed, "example.com/taken": cli.ExitFailed, "9lives": cli.ExitUsage,
		"Queue": cli.ExitUsage, "main": cli.ExitUsage, "a b": cli.ExitUsage, "..": cli.ExitUsage, "": cli.ExitUsage,
		"type": cli.ExitUsage, "example.com/rand": cli.ExitUsage, "log": cli.ExitUsage,
		"/tmp/queue": cli.ExitUsage, "./queue": cli.ExitUsage, "../queue": cli.ExitUsage, "a b/queue": cli.ExitUsage, "a//queue": cli.ExitUsage} {
		if code, _, stderr := runIn(t, dir, "new", name); code != want || stderr == "" {
			t.Errorf("%q: exit code %d, want %d: %s", name, code, want, stderr)
		}
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) != 1 {
		t.Errorf("ReadDir = %v, %v; want no new files", files, err)
	}
}

// A binary from a release archive requires a version that no module proxy has.
func TestNewExplainsAMissingModule(t *testing.T) {
	t.Setenv("GOPROXY", "off")
	dir, release := t.TempDir(), dependency{version: "v0.999.0"}
	if err := os.WriteFile(filepath.Join(dir, "go.mod"), []byte(release.goMod("queue")), 0o600); err != nil {
		t.Fatal(err)
	}

	if err := tidyModule(t.Context(), dir, release); err == nil || !strings.Contains(err.Error(), "--source") {
		t.Errorf("tidyModule() = %v, want an error that suggests --source", err)
	}
}

// Users run connect cert and connect user in the service's directory, so Git must ignore the secrets that they create.
func TestNewAddsSecretsToGitignore(t *testing.T) {
	t.Setenv("PATH", "") // the files are written before go runs, which could need the network
	dir := t.TempDir()
	runIn(t, dir, newCommand("queue")...)
	text, err := os.ReadFile(filepath.Join(dir, "queue", ".gitignore"))
	if err != nil {
		t.Fatal(err)
	}
	patterns := strings.Split(string(text), "\n")
	for _, want := range []string{"/certs/", "*.token", "/backups/"} {
		if !slices.Contains(patterns, want) {
			t.Errorf(".gitignore lacks %s:\n%s", want, text)
		}
	}

	for name, want := range map[string]bool{"a.backup": true, "a.backup.clean": true, "a.backup.kept-3": true,
		"a.backup.connect-123.part": true, "a.backup.connect.part": true, "0000000001.whole": true,
		"0031536000.log": true, "a.backup.go": false, "backup.go": false} {
		isIgnored := slices.ContainsFunc(patterns, func(pattern string) bool {
			matches, _ := filepath.Match(strings.TrimPrefix(pattern, "**/"), name)
			return matches
		})
		if isIgnored != want {
			t.Errorf("%s is ignored = %t, want %t", name, isIgnored, want)
		}
	}
}

func TestNewClientsDoNotLinkTheServer(t *testing.T) {
	fulltest.Only(t)
	if code, _, stderr := runIn(t, t.TempDir(), newCommand("queue")...); code != cli.ExitOK {
		t.Fatalf("exit code %d: %s", code, stderr)
	}
	t.Chdir("queue")

	for pkg, want := range map[string]bool{".": true, "./queue": false, "./cmd/worker": false} {
		out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", pkg).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v: %s", pkg, err, out)
		}
		for _, dependency := range []string{modulePath + "/server", "go.etcd.io/raft/v3", "go.etcd.io/bbolt"} {
			if got := slices.Contains(strings.Fields(string(out)), dependency); got != want {
				t.Errorf("%s links %s: %v, want %v", pkg, dependency, got, want)
			}
		}
	}
}

// TestNewBuildContextIsComplete loads a service without the directories that Docker ignores or go mod vendor replaces.
func TestNewBuildContextIsComplete(t *testing.T) {
	fulltest.Only(t)
	for _, name := range []string{"certs", "documentation", "vendor", "work"} {
		dir := t.TempDir()
		if code, _, stderr := runIn(t, dir, newCommand(name)...); code != cli.ExitOK {
			t.Fatalf("%s: exit code %d: %s", name, code, stderr)
		}
		t.Chdir(name)
		for _, ignored := range strings.Fields(dockerignore + "vendor") {
			if err := os.RemoveAll(filepath.Join(dir, name, ignored)); err != nil {
				t.Fatal(err)
			}
		}
		if out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", ".").CombinedOutput(); err != nil {
			t.Errorf("%s: %v: %s", name, err, out)
		}
	}
}
