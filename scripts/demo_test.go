package scripts

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestDemoChecksTheFinalValues(t *testing.T) {
	t.Parallel()

	// The nodes return $VALUES, except that the first read returns $FIRST. Three increments are acknowledged, and one is unknown.
	const script = `source cluster.sh help >/dev/null
		source demo.sh
		dir=$1 values=(none $VALUES)
		printf '%s\n' 1 2 '?' 3 >"$dir/acks"
		ask() { if mkdir "$dir/asked" 2>/dev/null; then echo ":$FIRST"; else echo ":${values[$1]}"; fi; }
		show_logs() { :; }
		check_final`

	for _, test := range []struct{ name, first, values, failure string }{
		{"unknown increment not applied", "3", "3 3 3", ""},
		{"unknown increment applied", "4", "4 4 4", ""},
		{"unknown increment applied between reads", "3", "4 4 4", ""},
		{"lost increment", "3", "3 2 3", "LOST"},
		{"value decreases", "4", "3 3 3", "LOST"},
		{"doubled increments", "6", "6 6 6", "DUPLICATED"},
		{"nodes differ", "3", "3 3 4", "DIVERGED"},
	} {
		t.Run(test.name, func(t *testing.T) {
			command := exec.CommandContext(t.Context(), "bash", "-c", script, "bash", t.TempDir())
			command.Env = append(os.Environ(), "FIRST="+test.first, "VALUES="+test.values)

			out, err := command.CombinedOutput()
			if (err != nil) != (test.failure != "") || !strings.Contains(string(out), test.failure) {
				t.Errorf("got %v, want the failure %q in:\n%s", err, test.failure, out)
			}
		})
	}
}

// The exit code stays 0, because users' scripts may rely on it.
func TestStatusReportsAnOutage(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "settings"), []byte("nodes=3\napp=counter\nbase=7000\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	const verdict = "connect status: no leader is serving"
	const script = `source cluster.sh help >/dev/null
		connect() { echo "ID ROLE"; echo "` + verdict + `" >&2; return 1; }
		need_cluster && status && show_warnings`
	command := exec.CommandContext(t.Context(), "bash", "-c", script)
	command.Env = append(os.Environ(), "CLUSTER_DIR="+dir)

	out, err := command.CombinedOutput()
	if err != nil || !strings.Contains(string(out), verdict) {
		t.Errorf("got %v, want exit code 0 and %q in:\n%s", err, verdict, out)
	}
}
