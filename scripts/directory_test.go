package scripts

import (
	"os"
	"os/exec"
	"testing"
)

// projectPrelude creates a project whose path has a space, and defines two functions. cluster runs the script through a relative
// symbolic link. fake_start runs start without Go, on a node that never becomes ready.
const projectPrelude = `set -eux
	scripts=$PWD
	cd -P "$0"
	mkdir links 'my app'
	ln -s "$scripts" links/scripts
	ln -s scripts/cluster.sh links/cluster
	cd 'my app'
	export CDPATH=.:/ CLUSTER_DIR=. CLUSTER_APP=. CLUSTER_NODES=1 CLUSTER_BASE= CLUSTER_SHARDS= CLUSTER_TLS=
	cluster() { bash ../links/cluster "$@"; }
	fake_start() (
		source ../links/cluster help >/dev/null
		build_service() { cp "$NODE" "$dir/bin/${app##*/}"; }
		build_cli() { touch "$dir/bin/connect"; }
		serves_http() { false; }
		wait_serving() { false; }
		start
	)
`

// TestMain lets the test binary act as a node, which runs until its test closes the inherited pipe.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "-config" {
		_, _ = os.NewFile(3, "pipe").Read(make([]byte, 1))
		return
	}
	m.Run()
}

func TestClusterInProjectDirectory(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skipf("cluster.sh needs bash, which this machine does not have: %v", err)
	}
	node, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	for name, script := range map[string]string{
		"repository is found through links": `cd ..
			source links/cluster help >/dev/null
			test "$root/scripts" -ef "$scripts"`,
		"clean keeps the user's files": `mkdir .git bin certs settings
			touch main.go cluster.toml bin/tool certs/ca.key 2.log
			before=$(find . | sort)
			fake_start || mkdir -p 1/wal
			cluster clean
			test "$(find . | sort)" = "$before"`,
		"node outlives a timeout and is found after a move": `CLUSTER_DIR=data
			fake_start && exit 1
			mv "$PWD" ../moved
			cd -P .
			cluster start 2>&1 | grep 'to keep the data'
			cluster logs 1
			cluster kill 1
			cluster stop
			cluster clean
			test ! -e data`,
		"copy does not stop the original": `fake_start || cp -R . ../copy
			CLUSTER_DIR=../copy cluster clean
			cluster kill 1`,
	} {
		t.Run(name, func(t *testing.T) {
			r, w, err := os.Pipe()
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			defer w.Close()

			command := exec.CommandContext(t.Context(), "bash", "-c", projectPrelude+script, t.TempDir())
			command.Env, command.ExtraFiles = append(os.Environ(), "NODE="+node), []*os.File{r}
			if out, err := command.CombinedOutput(); err != nil {
				t.Errorf("%v:\n%s", err, out)
			}
		})
	}
}
