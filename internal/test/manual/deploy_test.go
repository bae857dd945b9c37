package manual_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
)

const unitFile = "../../../example/deploy/kv.service"

func read(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// TestSystemdAlwaysRestarts checks that no setting lets systemd leave a node down permanently.
func TestSystemdAlwaysRestarts(t *testing.T) {
	unit, service, _ := strings.Cut(read(t, unitFile), "[Service]")
	if !strings.Contains(unit, "\nStartLimitIntervalSec=0\n") || !strings.Contains(service, "\nRestart=always\n") ||
		strings.Contains(service, "\nRestartPreventExitStatus=") {
		t.Error("want StartLimitIntervalSec=0, Restart=always and no RestartPreventExitStatus")
	}
}

// systemd-analyze also loads the host's units and reports their flaws, so only output that names our unit counts.
func TestSystemd(t *testing.T) {
	fulltest.Only(t)
	verify := func(unit string) (output string, err error) {
		path := filepath.Join(t.TempDir(), "kv.service")
		if err := os.WriteFile(path, []byte(unit), 0o600); err != nil {
			t.Fatal(err)
		}
		out, err := exec.Command("systemd-analyze", "verify", path).CombinedOutput()
		return string(out), err
	}

	if out, err := verify("[Service]\nExecStart=/bin/sh\nMisspelled=yes\n"); !strings.Contains(out, "kv.service:3:") {
		t.Skipf("not installed: a systemd-analyze that reports an unknown key: %v: %s", err, out)
	}

	// systemd-analyze requires the binary to exist.
	unit := strings.Replace(read(t, unitFile), "/usr/local/bin/kv", "/bin/sh", 1)
	if out, err := verify(unit); strings.Contains(out, "kv.service") {
		t.Errorf("%v: %s", err, out)
	}
}
