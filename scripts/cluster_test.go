// Package scripts tests the step runner, and the errors of cluster.sh. "cluster.sh demo" covers the rest.
package scripts

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// The join command must not add a member twice, which would make the cluster file invalid.
func TestJoinRejectsExistingMember(t *testing.T) {
	t.Parallel()
	bash, err := exec.LookPath("bash")
	if err != nil {
		t.Skipf("cluster.sh needs bash, which this machine does not have: %v", err)
	}
	dir := t.TempDir()
	const file = "[cluster]\nid = \"local\"\n\n[[member]]\nid = 1\n\n[[member]]\nid = 2 # by hand\njoin = true\n"
	for name, text := range map[string]string{"settings": "nodes=1\napp=counter\nbase=7000\n", "cluster.toml": file} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	join := exec.CommandContext(t.Context(), bash, "cluster.sh", "join")
	join.Env = append(os.Environ(), "CLUSTER_DIR="+dir, "CLUSTER_NODES=", "CLUSTER_APP=", "CLUSTER_BASE=")
	out, err := join.CombinedOutput()
	if err == nil || !strings.Contains(string(out), "has a member 2 already") {
		t.Errorf("join returned %v with output %q, want a duplicate member error", err, out)
	}
	if got, err := os.ReadFile(filepath.Join(dir, "cluster.toml")); err != nil || string(got) != file {
		t.Errorf("cluster.toml = %q, %v; want it unchanged", got, err)
	}
}

// TestRestartWaitsForARejoiningNode runs restart on a virtual clock, with a node that is not ready for 70 s.
func TestRestartWaitsForARejoiningNode(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skipf("cluster.sh needs bash, which this machine does not have: %v", err)
	}
	const message = "waiting until the member's previous replica"
	if source, err := os.ReadFile("../internal/engine/cluster/rejoin/group.go"); !strings.Contains(string(source), message) {
		t.Errorf("cluster.sh looks for %q, which a node no longer reports (%v)", message, err)
	}
	const script = `source cluster.sh help >/dev/null
		unset SECONDS; SECONDS=0
		sleep() { SECONDS=$((SECONDS + 5)); }
		end() { :; }; launch() { :; }; pid_of() { :; }; status() { :; }; show_logs() { :; }
		ready() { ((SECONDS >= 70)); }
		http() { echo "$READYZ"; }
		restart 3`
	for readyz, waits := range map[string]bool{
		"node: new disk: group 1: " + message: true,
		"node: no leader":                     false,
	} {
		restart := exec.CommandContext(t.Context(), "bash", "-c", script)
		restart.Env = append(os.Environ(), "READYZ="+readyz)
		if out, err := restart.CombinedOutput(); (err == nil) != waits || strings.Count(string(out), readyz) != 1 {
			t.Errorf("/readyz response %q: restart returned %v with output %q", readyz, err, out)
		}
	}
}

// Without /proc, cluster.sh recognizes its nodes by the output of ps, which escapes characters outside ASCII.
func TestNodeIsRecognizedWithoutProc(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skipf("cluster.sh needs bash, which this machine does not have: %v", err)
	}
	const script = `sed 's,/proc/,/absent/,' cluster.sh >"$0/cluster.sh"
		source "$0/cluster.sh" help >/dev/null
		app=counter dir=$0/José shown=$0/$1
		mkdir "$dir" && echo 123 >"$dir/1.pid"
		ps() { echo "$shown/bin/counter -config $shown/cluster.toml -id 1 -data $shown/1"; }
		pid_of 1 || echo none`
	for shown, want := range map[string]string{"JosM-CM-)": "123\n", "Ann": "none\n"} {
		out, err := exec.CommandContext(t.Context(), "bash", "-c", script, t.TempDir(), shown).CombinedOutput()
		if string(out) != want {
			t.Errorf("directory %s in ps output: got %q, %v; want %q", shown, out, err, want)
		}
	}
}
