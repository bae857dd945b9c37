package main

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/porttest"
)

// runIn runs the command line in a directory.
func runIn(t *testing.T, dir string, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	t.Chdir(dir)
	var out, errors bytes.Buffer
	code = run(t.Context(), args, &out, &errors)
	return code, out.String(), errors.String()
}

// TestInit writes cluster files that can be used, and never over one that is there.
func TestInit(t *testing.T) {
	for _, test := range []struct {
		hosts    []string
		isPublic bool
		client   string // of the last member
	}{
		{[]string{"127.0.0.1", "127.0.0.1", "127.0.0.1"}, false, "127.0.0.1:7003"},
		{[]string{"10.0.0.1", "10.0.0.2", "10.0.0.1"}, true, "10.0.0.1:7002"},
		{[]string{"::1", "db-1.example.com"}, true, "db-1.example.com:7001"},
	} {
		dir := t.TempDir()
		code, stdout, stderr := runIn(t, dir, append([]string{"init", "--http"}, test.hosts...)...)
		if code != exitGood {
			t.Fatalf("%v: exit code %d: %s", test.hosts, code, stderr)
		}
		if want := "-id N -data data/N"; !strings.Contains(stdout, want) { // nodes on one machine cannot share a directory
			t.Errorf("%v: got %q, want %q in it", test.hosts, stdout, want)
		}
		c, err := config.Load(filepath.Join(dir, "cluster.toml"), config.Overrides{})
		if err != nil {
			t.Fatal(err)
		}
		last := c.Members[len(c.Members)-1]
		if len(c.Members) != len(test.hosts) || c.Listen.Public != test.isPublic || last.Client != test.client ||
			last.HTTP == "" {
			t.Errorf("%v: %v", test.hosts, c)
		}
		if code, _, stderr := runIn(t, dir, "init", "127.0.0.1"); code != exitBad || !strings.Contains(stderr, "exists") {
			t.Errorf("again: exit code %d: %s", code, stderr)
		}
	}
	for _, bad := range []string{"a b", "10.0.0.1:7001/x", ""} {
		if code, _, stderr := runIn(t, t.TempDir(), "init", bad); code != exitUsage || stderr == "" {
			t.Errorf("host %q: exit code %d: %s", bad, code, stderr)
		}
	}
}

// TestNewRefuses names that cannot be those of a package, and directories that are there.
func TestNewRefuses(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "taken"), 0o755); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]int{"taken": exitBad, "example.com/taken": exitBad, "9lives": exitUsage,
		"Queue": exitUsage, "main": exitUsage, "a b": exitUsage, "..": exitUsage, "": exitUsage,
		"type": exitUsage, "example.com/rand": exitUsage, "log": exitUsage,
		"/tmp/queue": exitUsage, "./queue": exitUsage, "../queue": exitUsage, "a b/queue": exitUsage, "a//queue": exitUsage} {
		if code, _, stderr := runIn(t, dir, "new", name); code != want || stderr == "" {
			t.Errorf("%q: exit code %d, want %d: %s", name, code, want, stderr)
		}
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) != 1 {
		t.Errorf("%v, %v, want nothing but what was there", files, err)
	}
}

// TestNewKeepsSecretsOut of the repository of a service: its directory is where people run connect cert and connect user.
func TestNewKeepsSecretsOut(t *testing.T) {
	dir := t.TempDir()
	runIn(t, dir, "new", "queue") // which writes its files before it looks for modules
	text, err := os.ReadFile(filepath.Join(dir, "queue", ".gitignore"))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"/certs/", "*.token"} {
		if !slices.Contains(strings.Split(string(text), "\n"), want) {
			t.Errorf(".gitignore lacks %s:\n%s", want, text)
		}
	}
}

// TestDevRefuses what it cannot run.
func TestDevRefuses(t *testing.T) {
	dir := t.TempDir()
	if code, _, stderr := runIn(t, dir, "dev", "missing"); code != exitUsage || !strings.Contains(stderr, "missing") {
		t.Errorf("exit code %d: %s", code, stderr)
	}
	if code, _, stderr := runIn(t, dir, "dev"); code != exitBad || !strings.Contains(stderr, "does not build") {
		t.Errorf("a directory without a program: exit code %d: %s", code, stderr)
	}
	if code, _, _ := runIn(t, dir, "dev", "--http"); code != exitBad {
		t.Errorf("with HTTP: exit code %d", code)
	}
	if c, err := config.Load(filepath.Join(dir, devDir, "cluster.toml"), config.Overrides{NoNode: true}); err != nil ||
		c.Members[2].HTTP != "127.0.0.1:7303" {
		t.Errorf("with HTTP: %v, %v", c, err)
	}
	if err := os.WriteFile(filepath.Join(dir, "fails"), []byte("#!/bin/sh\necho first\necho the port is in use\nexit 1\n"),
		0o755); err != nil {
		t.Fatal(err)
	}
	if code, _, stderr := runIn(t, dir, "dev", "fails"); code != exitBad || !strings.Contains(stderr, ": the port is in use\n") {
		t.Errorf("a program that fails: exit code %d: %s", code, stderr)
	}
	if err := os.WriteFile(filepath.Join(dir, "fails"), []byte("#!/bin/sh\nexit 1\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	if code, _, stderr := runIn(t, dir, "dev", "fails"); code != exitBad || strings.Contains(stderr, "the port is in use") {
		t.Errorf("a program that says nothing: exit code %d, and what the one before has said: %s", code, stderr)
	}
}

// TestDevKeepsProgramsApart refuses a program where another one has left its data, and takes a new version of that one.
func TestDevKeepsProgramsApart(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, name := range []string{"seats", "queue"} {
		if err := os.Mkdir(name, 0o755); err != nil {
			t.Fatal(err)
		}
		for file, text := range map[string]string{"go.mod": "module " + name + "\n", "main.go": "package main\n\nfunc main() {}\n"} {
			if err := os.WriteFile(filepath.Join(name, file), []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	dev := func(program string) (code int, stderr string) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		errs := new(bytes.Buffer)
		code = run(ctx, []string{"dev", program}, &untilSaid{text: "runs as process", end: cancel}, errs)
		return code, errs.String()
	}
	good := func(program, when string) {
		t.Helper()
		if code, stderr := dev(program); code != exitGood {
			t.Errorf("%s %s: exit code %d: %s", program, when, code, stderr)
		}
	}
	data := filepath.Join(devDir, "1", "wal")
	if err := os.MkdirAll(data, 0o755); err != nil {
		t.Fatal(err)
	}
	good("queue", "with the data of an earlier release, which does not say whose they are")
	good("seats", "after that")
	if err := os.RemoveAll(data); err != nil {
		t.Fatal(err)
	}
	good("queue", "without data")
	good("seats", "after a program that has left no data")
	if err := os.MkdirAll(data, 0o755); err != nil {
		t.Fatal(err)
	}
	good("seats", "with its data")
	if code, stderr := dev("queue"); code != exitBad || !strings.Contains(stderr, "has the data of seats") {
		t.Errorf("another program: exit code %d: %s", code, stderr)
	}
	if err := os.RemoveAll(devDir); err != nil {
		t.Fatal(err)
	}
	if code, stderr := dev("queue"); code != exitGood {
		t.Errorf("without the data: exit code %d: %s", code, stderr)
	}
}

// untilSaid ends a command when it has written a text.
type untilSaid struct {
	bytes.Buffer
	text string
	end  func()
}

func (u *untilSaid) Write(b []byte) (int, error) {
	n, err := u.Buffer.Write(b)
	if strings.Contains(u.String(), u.text) {
		u.end()
	}
	return n, err
}

// TestDevGreetsWithoutStrangers has members in the cluster file that the cluster does not have, or has no more. They do not
// serve, and connect dev says all the same that the others do.
func TestDevGreetsWithoutStrangers(t *testing.T) {
	dir := t.TempDir()
	file := "[cluster]\nid = \"test\"\n"
	for id, code := range []int{http.StatusOK, http.StatusServiceUnavailable, http.StatusOK} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }))
		defer node.Close()
		ports := porttest.Addresses(t, 2)
		file += fmt.Sprintf("[[member]]\nid = %d\npeer = %q\nclient = %q\nadmin = %q\njoin = %v\n", id+1, ports[0], ports[1],
			node.Listener.Addr(), id > 0)
	}
	for name, text := range map[string]string{"cluster.toml": file, "program": "#!/bin/sh\nexec sleep 1000\n"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Chdir(dir)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	out, stderr := &untilSaid{text: "  node 3: ", end: cancel}, new(bytes.Buffer)
	if code := run(ctx, []string{"dev", "program"}, out, stderr); code != exitGood {
		t.Errorf("exit code %d: %s", code, stderr)
	}
	if said := out.String(); !strings.Contains(said, "the cluster serves") || !strings.Contains(said, "  node 1: redis-cli") ||
		!strings.Contains(said, "  node 3: redis-cli") || strings.Contains(said, "  node 2: ") {
		t.Errorf("want nodes 1 and 3:\n%s", said)
	}
}

// TestDevIsInterrupted before its program is built.
func TestDevIsInterrupted(t *testing.T) {
	t.Chdir(t.TempDir())
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var out, stderr bytes.Buffer
	if code := run(ctx, []string{"dev"}, &out, &stderr); code != exitGood || stderr.Len() > 0 {
		t.Errorf("exit code %d: %s", code, &stderr)
	}
}
