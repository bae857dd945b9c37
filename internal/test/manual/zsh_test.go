//go:build unix

package manual_test

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/waittest"
)

// readmePort matches the ports of the README's cluster, whose CLUSTER_BASE is 7000.
var readmePort = regexp.MustCompile(`127\.0\.0\.1:7([0-3]0[1-3])\b`)

// TestReadmeInZsh pastes the commands of the README into the default shell of macOS. Only an interactive zsh treats # as a word.
func TestReadmeInZsh(t *testing.T) {
	fulltest.Only(t)
	if _, err := exec.LookPath("zsh"); err != nil {
		t.Skip("not installed: zsh")
	}
	t.Parallel()

	script, env := readmeScript(t)
	base := reserveClusterBase(t)
	script = readmePort.ReplaceAllStringFunc(script, func(address string) string {
		offset, _ := strconv.Atoi(readmePort.FindStringSubmatch(address)[1]) // it has only digits
		return fmt.Sprint("127.0.0.1:", base+offset)
	})

	ctx, cancel := context.WithTimeout(context.Background(), waittest.Max)
	defer cancel()
	zsh := exec.CommandContext(ctx, "zsh", "-f", "-i")
	zsh.Dir, zsh.WaitDelay = repository, waittest.Timeout
	zsh.Env = append(append(zsh.Environ(), env...), fmt.Sprint("CLUSTER_BASE=", base), "PS1=", "PS2=")
	zsh.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // otherwise zsh reads from the terminal of go test
	t.Cleanup(func() {                                   // a timeout kills zsh before its trap runs
		clean := exec.Command("scripts/cluster.sh", "clean")
		clean.Dir, clean.Env = zsh.Dir, zsh.Env
		if out, err := clean.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
	})

	// An interactive shell continues after a syntax error or an unmatched pattern, but skips the rest of the braces.
	const success = "all steps have succeeded"
	zsh.Stdin = strings.NewReader("set -e -o pipefail\n{\n" + script + "\necho " + success + "\n} </dev/null\n")
	if out, err := zsh.CombinedOutput(); err != nil || !strings.Contains(string(out), success) {
		t.Fatalf("%s\n%v\n%s", script, err, out)
	}
}

// reserveClusterBase returns a CLUSTER_BASE for three nodes. Their ports are consecutive, so package porttest cannot choose them.
// They are below its range and below the ephemeral ports. A listener on the base itself excludes concurrent runs of this test.
func reserveClusterBase(t *testing.T) int {
	t.Helper()
	for base := 12_000; base < 19_000; base += 400 {
		lock, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", base))
		if err == nil {
			t.Cleanup(func() { _ = lock.Close() }) // nothing was written
			return base
		}
	}
	t.Fatal("no free ports for the cluster")
	return 0
}
