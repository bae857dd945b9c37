// Package deploy_test holds the files beside it to the configuration that nodes read.
package deploy_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/config"
)

func read(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// TestKubernetes has each pod's node read the cluster file as it is mounted there.
func TestKubernetes(t *testing.T) {
	_, after, ok := strings.Cut(read(t, "kubernetes.yaml"), "  cluster.toml: |\n")
	text, _, end := strings.Cut(after, "\n---\n")
	if !ok || !end {
		t.Fatal("no cluster.toml")
	}
	path := filepath.Join(t.TempDir(), "cluster.toml")
	if err := os.WriteFile(path, []byte(strings.ReplaceAll(text, "\n    ", "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	for id := 1; id <= 3; id++ {
		c, err := config.Load(path, config.Overrides{ID: fmt.Sprint(id), Data: "/data"})
		if err != nil {
			t.Fatal(err)
		}
		if want := fmt.Sprintf("kv-%d.kv:7101", id); c.Self().Peer != want || c.Self().ListenPeer != ":7101" {
			t.Errorf("pod %d is %+v, want %s", id, c.Self(), want)
		}
	}
}

// TestSystemdNeverGivesUp checks the settings with which systemd would leave a node down for good.
func TestSystemdNeverGivesUp(t *testing.T) {
	unit, service, _ := strings.Cut(read(t, "kv.service"), "[Service]")
	if !strings.Contains(unit, "\nStartLimitIntervalSec=0\n") || !strings.Contains(service, "\nRestart=always\n") ||
		strings.Contains(service, "\nRestartPreventExitStatus=") {
		t.Error("want StartLimitIntervalSec=0, Restart=always and no RestartPreventExitStatus")
	}
}

func TestSystemd(t *testing.T) {
	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		t.Skip("no systemd: ", err)
	}
	// The check wants the program to be there.
	unit := strings.Replace(read(t, "kv.service"), "/usr/local/bin/kv", "/bin/sh", 1)
	path := filepath.Join(t.TempDir(), "kv.service")
	if err := os.WriteFile(path, []byte(unit), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("systemd-analyze", "verify", path).CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("%v: %s", err, out)
	}
}
