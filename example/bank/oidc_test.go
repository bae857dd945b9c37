package main

import (
	"context"
	"flag"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/example/bank/bank"
	"github.com/connectraft/connect/internal/test/guidetest"
	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
)

var providerModules = flag.String("bank.oidc", "", "run TestOIDCGuide with the npm package oidc-provider installed in this `directory`")

func portOf(address string) string {
	_, port, _ := net.SplitHostPort(address)
	return port
}

// startProvider runs oidc-provider with one signing key, which it creates if keyFile does not exist.
func startProvider(t *testing.T, address, keyFile, tokenSeconds string) (stop func()) {
	p, err := harness.Start(exec.Command("node", "testdata/provider.mjs", *providerModules, portOf(address), keyFile, tokenSeconds),
		keyFile+".log", nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	proctest.Within(t, waittest.Timeout, "the provider", func() bool {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil
	})
	return p.Kill
}

func TestOIDCGuide(t *testing.T) {
	if *providerModules == "" {
		t.Skip("needs -bank.oidc; see scripts/prove.sh")
	}
	const page, issuer = "../../docs/security.md#OpenID Connect", "https://id.example.com"
	address, dir := porttest.Address(t), t.TempDir()
	oldKey, newKey, users := filepath.Join(dir, "old"), filepath.Join(dir, "new"), filepath.Join(dir, "users.toml")
	tables := guidetest.Blocks(t, page, "toml", issuer, "http://"+address, "audience", "refresh = '1s'\naudience")[0]
	c, run := guideCluster(t, "[access]\nusers = '"+users+"'\n"+tables)
	n := c.Nodes[0]
	script := guidetest.Blocks(t, page, "sh", issuer, "http://"+address, "$CLIENT_SECRET", "secret",
		"127.0.0.1:7301", n.HTTP, "7001", portOf(n.Client), "--wait", "--wait --timeout 5m")[0]
	printToken, _, _ := strings.Cut(script, " > ")
	status := func(tokenFile string) string {
		return run(`curl -s -o /dev/null -w '%{http_code}' -H "Authorization: Bearer $(cat ` + tokenFile + `)" ` + n.Admin + "/status")
	}

	stop := startProvider(t, address, oldKey, "3600")
	run("connect user add ops --role read --token-file file.token --users " + users)
	c.StartAll()
	c.Ready()
	expectMatch(t, run(script), `\n100\n100\n$`)

	t.Log("outage")
	stop()
	c.Await("a failed fetch", func() bool { return strings.Contains(run("cat "+n.Log), "failed to fetch OIDC keys") })
	expectMatch(t, status("oidc.token"), "200")
	c.Kill(n)
	c.Start(n)
	c.Ready()
	expectMatch(t, status("file.token")+" "+status("oidc.token"), "200 503")
	stop = startProvider(t, address, oldKey, "3600")
	c.Await("recovery", func() bool { return status("oidc.token") == "200" })

	t.Log("key withdrawal")
	follow := exec.Command("./connect", "backup", "--follow", "backups", "--token-file", "oidc.token")
	follow.Dir = c.Dir
	backup, err := harness.Start(follow, filepath.Join(dir, "backup.log"), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer backup.Kill()
	awaitBackup := func(command, args string) {
		c.Await("a backup of "+command, func() bool {
			run("REDISCLI_AUTH=$(cat oidc.token) redis-cli -p " + portOf(n.Client) + " " + command + " " + args)
			return strings.Contains(run("connect backup log backups || true"), command)
		})
	}
	awaitBackup("deposit", "ann 1")
	stop()
	stop = startProvider(t, address, newKey, "3600")
	c.Await("the old token to be rejected", func() bool { return status("oidc.token") == "401" })
	run(printToken + " > oidc.token")
	awaitBackup("send", "rent ann carol 1")

	t.Log("expiry")
	stop()
	startProvider(t, address, newKey, "3")
	depositAcrossExpiries(t, n, printToken)
}

// depositAcrossExpiries writes until the client has needed several tokens, and checks that each write is applied once.
func depositAcrossExpiries(t *testing.T, n *proctest.Node, printToken string) {
	var tokens atomic.Int64
	c, err := client.Open(client.Options{Addresses: []string{n.Client}, Timeout: waittest.Max,
		Token: func(ctx context.Context) (string, error) {
			tokens.Add(1)
			out, err := exec.CommandContext(ctx, "env", "no_proxy=*", "bash", "-c", printToken).Output()
			return strings.TrimSpace(string(out)), err
		}})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	for want := int64(1); tokens.Load() < 5; want++ {
		if got, err := bank.Deposit.Call(t.Context(), c, bank.DepositArgs{Account: "bob", Cents: 1}); got != want || err != nil {
			t.Fatalf("got %d, %v, want %d", got, err, want)
		}
	}
}
