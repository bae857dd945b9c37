package scripts

import (
	"os"
	"os/exec"
	"testing"
)

// startPrelude defines start_with, which runs start for two nodes of a program whose content is $1. The nodes are simulated:
// the file N.pid marks a running one, and each responds to /readyz with $READYZ. The clock is virtual.
const startPrelude = `set -eux
	export CLUSTER_DIR=$0/cluster CLUSTER_APP=$0/app CLUSTER_NODES=2 CLUSTER_BASE= CLUSTER_SHARDS= CLUSTER_TLS=
	out=$0/out
	start_with() (
		echo "$1" >"$CLUSTER_APP"
		source cluster.sh help >/dev/null
		set +x
		unset SECONDS; SECONDS=0
		sleep() { SECONDS=$((SECONDS + 5)); echo sleeping; }
		build_cli() { :; }; serves_http() { false; }; status() { :; }; show_logs() { :; }
		launch() { mkdir -p "$dir/$1" && touch "$dir/$1.pid" "$dir/$1.log"; }
		pid_of() { [[ -e $dir/$1.pid ]]; }
		http() { echo "${READYZ:-ok}"; }
		ready() { [[ -z ${READYZ:-} ]]; }
		leader() { ready; }
		connect() { echo "${STATUS:-}" && false; }
		start
	) >"$out" 2>&1
	lacks() { ! grep "$1" "$out"; }
`

func TestStart(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skipf("cluster.sh needs bash, which this machine does not have: %v", err)
	}

	for name, script := range map[string]string{
		"keeps the program while a node runs": `start_with old
			rm "$CLUSTER_DIR/2.pid"
			start_with new
			grep "run 'cluster.sh stop' first" "$out"
			test "$(cat "$CLUSTER_DIR/bin/app")" = old
			test -e "$CLUSTER_DIR/2.pid"`,
		"reports a changed program on existing data": `start_with old
			lacks 'has changed'
			rm "$CLUSTER_DIR"/*.pid
			start_with old
			lacks 'has changed'
			rm "$CLUSTER_DIR"/*.pid
			start_with new
			test "$(grep -c 'has changed' "$out")" = 1
			test "$(cat "$CLUSTER_DIR/bin/app")" = new`,
		"shows warnings, whatever the cluster's health": `STATUS=$'a table\nwarning: a text' start_with old
			test "$(grep -c '^warning: a text' "$out")" = 1
			lacks 'a table'`,
		"does not wait for a failed group": `READYZ='node: group failed: panic' start_with old && exit 1
			grep 'failed on every node' "$out"
			lacks sleeping`,
		"waits for a leader": `READYZ='node: no leader' start_with old && exit 1
			grep sleeping "$out"
			grep 'no leader is ready' "$out"`,
	} {
		t.Run(name, func(t *testing.T) {
			command := exec.CommandContext(t.Context(), "bash", "-c", startPrelude+script, t.TempDir())
			command.Env = append(os.Environ(), "READYZ=")
			if out, err := command.CombinedOutput(); err != nil {
				t.Errorf("%v:\n%s", err, out)
			}
		})
	}
}
