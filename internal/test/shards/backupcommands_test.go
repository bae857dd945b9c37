package shards

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/example/bank/bank"
	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/operate/timeline"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
)

// backupUsers gives the nodes' token only the read role, so a node that relays a backup request must use the operator's token.
const backupUsers = `
[[user]]
name = "ops"
role = "admin"
token = "env:OPS_SECRET"
password = "env:OPS_SECRET"
[[user]]
name = "nodes"
role = "read"
token = "env:CONNECT_TOKEN"
`

func TestBackupCommands(t *testing.T) {
	proctest.Long(t)
	o, program := proctest.NewOperator(t, "../../../cmd/connect"), proctest.Build(t, "../../../example/bank")
	dir := t.TempDir()
	path := func(name string) string { return filepath.Join(dir, name) }
	const secret = "the-secret-of-the-operator"
	t.Setenv("OPS_SECRET", secret)
	t.Setenv("CONNECT_TOKEN", "the-token-of-the-nodes")
	noError(t, os.WriteFile(path("users"), []byte(backupUsers), 0o600))
	noError(t, os.WriteFile(path("token"), []byte(secret), 0o600))
	newCluster := func(nodes, count int) *proctest.Cluster {
		extra := proctest.FastRejoin + fmt.Sprintf("[access]\nusers = %q\n", path("users"))
		if count > 0 {
			extra += fmt.Sprintf("[shards]\ncount = %d\n", count)
		}
		return proctest.New(t, program, nodes, extra)
	}
	depositAll := func(c *proctest.Cluster, want int64) {
		t.Helper()
		c.Ready()
		cl, err := client.Open(client.Options{Addresses: []string{c.Nodes[0].Client}, User: "ops", Password: secret, Timeout: waittest.Timeout})
		noError(t, err)
		defer cl.Close()
		for i := range backupKeys {
			if got, err := bank.Deposit.Call(t.Context(), cl, bank.DepositArgs{Account: fmt.Sprint("key", i), Cents: 1}); got != want || err != nil {
				t.Fatalf("key%d = %d, %v; want %d", i, got, err, want)
			}
		}
	}
	expect := func(code int, want string, args ...string) {
		t.Helper()
		if got, output := o.Try(args...); got != code || !strings.Contains(output, want) {
			t.Fatalf("%v: exit code %d, want %d and %q:\n%s", args, got, code, want, output)
		}
	}

	// Split an unsharded cluster.
	single, c := newCluster(1, 0), newCluster(5, 4)
	single.StartAll()
	depositAll(single, 1)
	o.Run("backup --output", path("single"), "--config", single.Config, "--token-file", path("token"))
	noError(t, exec.Command(program, "-split", "4", path("single"), path("split")).Run())
	expect(0, "count = 4", "backup verify", path("split"))
	expect(1, "-split 4", "restore", path("single"), "--config", c.Config, "--data", path("unused"))
	for count, want := range map[int]string{0: "set [shards] count = 4", 6: "set [shards] count = 4", 8: "-split 8"} {
		expect(1, want, "restore", path("split"), "--config", newCluster(3, count).Config, "--data", path("unused"))
	}
	c.Restore(o, path("split"))
	depositAll(c, 2)

	// Take a continuous backup.
	follow := exec.CommandContext(t.Context(), o.Binary, "backup", "--follow", path("log"), "--config", c.Config, "--token-file", path("token"))
	noError(t, follow.Start())
	awaitCoverage := func() {
		now := time.Now()
		c.Await("the backup is current", func() bool {
			kept, err := timeline.Scan(backup.Local{}, path("log"))
			return err == nil && len(kept.Ranges) > 0 && kept.Ranges[len(kept.Ranges)-1].To.After(now)
		})
	}
	awaitCoverage()
	depositAll(c, 3)
	until := time.Now().Format(time.RFC3339Nano)
	depositAll(c, 4)
	awaitCoverage()
	noError(t, follow.Process.Signal(os.Interrupt))
	noError(t, follow.Wait())

	// Recover from the members 1 and 5. Group 2 has lost its quorum, and group 4 all its replicas.
	recoverFrom := fmt.Sprint("recover --config ", c.Config, " ", c.Nodes[0].Dir, " ", c.Nodes[4].Dir)
	expect(1, "stop it", recoverFrom)
	for _, n := range c.Nodes {
		c.Kill(n)
	}
	expect(1, "a quorum of every group", recoverFrom, c.Nodes[1].Dir, c.Nodes[2].Dir)
	expect(2, "use --output", recoverFrom, "--apply")
	expect(1, "no replica of groups 4", recoverFrom, "--output", path("recovered"))
	expect(1, "not a backup of this cluster", recoverFrom, "--backup", path("single"))
	expect(0, "writes after", recoverFrom, "--backup", path("log"), "--output", path("recovered"))

	// Restore from a pipe. Member 1 is left out, and must not bootstrap empty shards.
	recovered, err := os.ReadFile(path("recovered"))
	noError(t, err)
	c = newCluster(3, 4)
	for _, n := range c.Nodes[1:] {
		restore := exec.Command(o.Binary, "restore", "/dev/stdin", "--config", c.Config, "--id", fmt.Sprint(n.ID), "--data", n.Dir)
		restore.Stdin = bytes.NewReader(recovered)
		noError(t, restore.Run())
	}
	c.StartAll()
	depositAll(c, 5)

	c.Restore(o, path("log")+" --until "+until)
	depositAll(c, 4)
}
