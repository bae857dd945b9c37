package replaycheck

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/resptest"
	"github.com/connectraft/connect/internal/test/waittest"
)

func TestFirstUpgradedNodeStopsWithItsDataIntact(t *testing.T) {
	proctest.Long(t)
	build := func(args ...string) string {
		path := filepath.Join(t.TempDir(), "binary")
		args = append([]string{"build", "-buildvcs=false", "-o", path}, args...)
		if out, err := exec.Command("go", args...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return path
	}
	old, strict := build("./testdata/notes"), build("-ldflags=-X main.forbidden=spam", "./testdata/notes")
	connect := proctest.Build(t, "../../../cmd/connect")
	c := proctest.New(t, old, 3, "")
	c.StartSteady()
	first := c.Nodes[0]
	expect := func(command, want string) {
		t.Helper()
		c.Ready()
		conn, err := resptest.Dial(first.Client)
		must(t, err)
		defer conn.Close()
		if got, err := conn.Do(command, waittest.Max); got != want || err != nil {
			t.Fatalf("%s: %q, %v: want %q", command, got, err, want)
		}
	}
	deploy := func(binary string) {
		must(t, first.Signal(syscall.SIGTERM))
		c.Wait(first)
		first.Program = binary
		c.Start(first)
	}
	awaitStatus := func(want string) {
		c.Await("connect status reports "+want, func() bool {
			out, _ := exec.Command(connect, "status", "--config", c.Config).CombinedOutput()
			return strings.Contains(strings.Join(strings.Fields(string(out)), " "), want)
		})
	}
	expect("add ham", ":1")
	expect("add spam", ":2")
	expect("count", ":2")

	deploy(strict)
	reason := first.AwaitNotReady("originally succeeded")
	awaitStatus("data is intact")
	deploy(old)
	expect("count", ":2")

	c.MayWarn = true
	t.Setenv(OverrideVariable, regexp.MustCompile(OverrideVariable + `=(\w+)`).FindStringSubmatch(reason)[1])
	deploy(strict)
	awaitStatus("The diverged members run different binaries")
	deploy(old)
	expect("count", ":2")
}
