package main_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/test/proctest"
)

func TestCommandsOnShardedCluster(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	c := proctest.New(t, proctest.Build(t, "../../example/bank"), 3, "[shards]\ncount = 8\nreplicas = 3\n")
	c.StartAll()
	run := func(code int, line, want string) string {
		t.Helper()
		r := expect(t, code, append(strings.Fields(line), "--admin", c.Nodes[0].Admin)...)
		t.Logf("connect %s\n%s%s", line, r.stdout, r.stderr)
		if !strings.Contains(r.stdout+r.stderr, want) {
			t.Errorf("the output lacks %q", want)
		}
		return r.stdout
	}
	run(0, "status --settled", "shards: 8 with 3 replicas each, all available, placement is settled")
	run(1, "member remove 3", "only 2 would remain")
	run(1, "member remove 3 --group 2", "placed automatically")
	run(1, "member remove 9 --cancel", "not a member")
	run(0, "member remove 3 --cancel", "member 3 stays")
	run(1, "group create 50", "shard")
	run(1, "group remove 2", "shard")

	added := c.Add(1)[0]
	c.Start(added)
	run(0, "member add --learner "+added.Admin, "learners store no shards")
	run(0, "member add "+added.Admin, "group 1: voters 1 2 3 4")
	p := decode[overview.Placement](t, run(0, "status --settled --shards --json", `"settled":true`))
	// These commands must find a shard that the contacted node does not store.
	s := p.Shards[slices.IndexFunc(p.Shards, func(s overview.PlacedShard) bool { return !slices.Contains(s.Voters, 1) })]
	run(0, fmt.Sprint("transfer 4 --group ", s.Group), "member 4 is the leader")
	run(0, fmt.Sprint("status --wait --group ", s.Group), "leader")
	run(0, "snapshot 4", fmt.Sprintf("group %d has a snapshot", s.Group))
	run(0, "effects resume", "resumed")
	run(0, "drain 2", "leads no group")

	c.Kill(c.Nodes[1])
	run(1, "status --shards", "MISSING")
	run(1, "member replace 2="+c.Nodes[3].Admin, "already member 4")
	c.Become(c.Nodes[1], 5)
	c.Start(c.Nodes[1])
	run(0, "member replace 2="+c.Nodes[1].Admin, "group 1: voters 1 3 4 5")
	run(0, "member remove 3", "moving shard replicas: member 3 has")
	run(0, "status --settled", "5: 8/")
}
