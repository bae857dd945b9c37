package scripts

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
)

func TestClusterRejectsGitBash(t *testing.T) {
	if _, err := exec.LookPath("bash"); err != nil {
		t.Skip(err)
	}
	t.Setenv("CLUSTER_DIR", t.TempDir())

	for _, system := range []string{"msys", "cygwin"} {
		t.Setenv("OSTYPE", system)
		out, err := exec.Command("bash", "cluster.sh", "status").CombinedOutput()
		if err == nil || !strings.Contains(string(out), "WSL 2") || !strings.Contains(string(out), "connect dev") {
			t.Errorf("%s: got %v and %q, want a failure that names the alternatives", system, err, out)
		}
	}
}

func TestCheckoutKeepsLineEndings(t *testing.T) {
	fulltest.Only(t)
	for _, program := range []string{"bash", "git"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err)
		}
	}

	const script = `set -eux
		unset "${!GIT_@}" # a hook's variables would select the real repository
		cp ../.gitattributes cluster.sh "$0"
		cd "$0"
		git init -q
		git add .
		git -c core.autocrlf=true checkout-index --all --prefix=clone/
		cmp cluster.sh clone/cluster.sh`
	if out, err := exec.Command("bash", "-c", script, t.TempDir()).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
