package main

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/connectraft/connect/internal/test/guidetest"
	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/proctest"
)

// guideCluster configures a sharded bank with HTTP ports. run executes a script in its directory.
func guideCluster(t *testing.T, tables string) (c *proctest.Cluster, run func(script string) string) {
	var nodes []harness.Member
	for range 3 {
		a := porttest.Addresses(t, 4)
		nodes = append(nodes, harness.Member{Client: a[0], Peer: a[1], Admin: a[2], HTTP: a[3]})
	}
	c = proctest.NewWith(t, proctest.Self(t), "bank", nodes, tables+"[shards]\ncount = 4\n")
	if err := os.Symlink(proctest.Build(t, "../../cmd/connect"), filepath.Join(c.Dir, "connect")); err != nil {
		t.Fatal(err)
	}
	return c, func(script string) string {
		t.Helper()
		return guidetest.Run(t, c.Dir, script, "PATH="+c.Dir+":"+os.Getenv("PATH"), "no_proxy=*")
	}
}

func expectMatch(t *testing.T, got, pattern string) {
	t.Helper()
	if !regexp.MustCompile(pattern).MatchString(got) {
		t.Fatalf("got %q, want a match of %q", got, pattern)
	}
}

func TestAuthorizationGuide(t *testing.T) {
	proctest.Long(t)
	c, run := guideCluster(t, "")
	n := c.Nodes[0]
	blocks := guidetest.Blocks(t, "../../docs/security.md#Authorization", "sh", "127.0.0.1:7301", n.HTTP, "127.0.0.1:7201", n.Admin)
	run(blocks[0])
	c.StartAll()
	c.Ready()
	expectMatch(t, run(blocks[1]), `^100\n.*NOPERM.*\n100\nNOPERM`)

	// A tenant cannot call credit, but the effect of its transfer can.
	call := `curl -s -H "Authorization: Bearer $(cat acme.token)" ` + n.HTTP
	const transfer = ` -d '{"id":"rent","from":"ann","to":"bob","cents":30}'`
	expectMatch(t, run(call+"/credit"+transfer), "NOPERM")
	c.Await("the transfer", func() bool { return run(call+"/send"+transfer) == "\"complete\"\n" })
}
