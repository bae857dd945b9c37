package test_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/harness"
)

func TestExitAndLog(t *testing.T) {
	log, exits := filepath.Join(t.TempDir(), "log"), 0
	for i, line := range []string{"panic: x", "corrupt", "fine"} {
		p, err := harness.Start(exec.Command("bash", "-c", "echo "+line+" >&2; exit 3"), log, func(*os.ProcessState) { exits++ })
		if err != nil {
			t.Fatal(err)
		}
		if code := p.Wait(); code != 3 || exits != i+1 || p.Running() || p.Pause() == nil {
			t.Errorf("exit code %d, %d calls of onExit, running: %t", code, exits, p.Running())
		}
		if last := harness.Tail(log, 1); last != line {
			t.Errorf("last line %q, want %q", last, line)
		}
	}
	if got, err := harness.ScanLog(log, "corrupt"); err != nil || !slices.Equal(got, []string{"panic: x", "corrupt"}) {
		t.Errorf("ScanLog = %q, %v", got, err)
	}
}

func TestKillPausedProcess(t *testing.T) {
	p, err := harness.Start(exec.Command("sleep", "60"), filepath.Join(t.TempDir(), "log"), nil)
	if err != nil {
		t.Fatal(err)
	}
	for i, signal := range []func() error{p.Pause, p.Pause, p.Resume, p.Pause} {
		if err := signal(); err != nil || !p.Running() {
			t.Errorf("signal %d: %v, running: %t", i, err, p.Running())
		}
	}
	p.Kill()
	if code := p.Wait(); code != -1 {
		t.Errorf("exit code %d, want -1", code)
	}
}

func TestCLILineLimit(t *testing.T) {
	cli := harness.CLI{Binary: "bash", LogPath: filepath.Join(t.TempDir(), "log")}
	i, err := cli.Start(t.Context(), []string{"-c", "echo a; echo b; exec sleep 60"}, 2)
	if err != nil {
		t.Fatal(err)
	}
	if err := i.Err(); err == nil || !strings.HasSuffix(err.Error(), "killed: a; b") {
		t.Errorf("got %v, want a kill after two lines", err)
	}
}
