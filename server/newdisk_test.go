package server_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
)

// loseLog restarts member 3 of a cluster with two groups, with its snapshots but without its log. Each group's counter is 1.
func loseLog(t *testing.T, replaceAfter time.Duration) ([]*server.Server, []*config.Config) {
	t.Helper()
	servers, configs := openThree(t, groupsService)
	createGroup(t, servers[0], openClient(t, configs[0].Self().Client), 2)
	awaitRegistered(t, configs[0])
	lost := configs[2]
	await(t, "member 3 has both groups", func() bool { return len(statusOf(t, lost).Groups) == 2 })
	dial(t, lost).expect("incr\r\nselect 2\r\nincr\r\n", ":1", "+OK", ":1")
	for _, g := range servers[2].Node().Groups() {
		if _, err := g.Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	closeServer(t, servers[2])
	if err := os.RemoveAll(filepath.Join(lost.Node.Data, "wal")); err != nil {
		t.Fatal(err)
	}
	lost.Raft.ReplaceAfter = replaceAfter
	servers[2] = serve(t, lost, groupsService)
	return servers, configs
}

// A node that has kept its snapshots also acts as a proxy while it waits to rejoin. It then serves requests itself, and its log can be
// replayed.
func TestNodeWithANewLogRejoins(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		const wait = 30 * time.Second
		servers, configs := loseLog(t, wait)
		start, lost := time.Now(), configs[2]
		await(t, "the node reports what it waits for", func() bool {
			s := statusOf(t, lost)
			return s.NewDisk && !s.Manual && s.State == admin.StateRefused && strings.Contains(s.NotReady, "30s")
		})
		dial(t, lost).expect("incr\r\nselect 2\r\nincr\r\n", ":2", "+OK", ":2")
		if view := viewOf(t, configs[0]); view.Members[2].NewDisk != "new disk, not admitted to this group yet" || view.FailureTolerance != 0 ||
			len(view.Advice) != 2 || strings.Contains(view.Advice[0].Command, "replace") { // only the second suggests not waiting
			t.Errorf("overview row = %+v, advice = %+v", view.Members[2].Row, view.Advice)
		}
		await(t, "the node is ready", func() bool {
			code, _ := get(t, lost, "/readyz")
			return code == http.StatusOK
		})
		if took := time.Since(start); took < wait {
			t.Errorf("ready after %v, want at least 30s", took)
		}
		closeServer(t, servers[0])
		await(t, "the node is part of the quorum", func() bool {
			return servers[2].Node().Group(1).Leader() > 1 && servers[2].Node().Group(2).Leader() > 1
		})
		dial(t, lost).expect("incr\r\nselect 2\r\nincr\r\n", ":3", "+OK", ":3")
		dial(t, lost).expect("select 2\r\nget\r\n", "+OK", ":3") // the leader acknowledges a write before this node has applied it
		last := fmt.Sprint(servers[2].Node().Group(2).Applied())
		closeServer(t, servers[2])
		var out strings.Builder
		err := server.ReplayLog(&out, &out, groupsService(), lost.Node.Data, 2, last, "", []string{"get"})
		if err != nil || out.String() != ":3\r\n" {
			t.Errorf("replay: %q, %v", &out, err)
		}
	})
}

// An operator has admitted the new log to the first group only.
func TestNotReadyWhileAnyGroupLacksTheNewLog(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		_, configs := loseLog(t, -1)
		lost := configs[2]
		await(t, "the node waits for an operator", func() bool {
			s := statusOf(t, lost)
			return s.Manual && strings.Contains(s.NotReady, "waiting for an operator")
		})
		replace := func(group uint64) {
			t.Helper()
			change, err := json.Marshal(admin.ChangeRequest{Group: group, Add: []admin.Member{statusOf(t, lost).Self}, Remove: []uint64{3}})
			if err != nil {
				t.Fatal(err)
			}
			if code, body := operate(t, configs[0], "POST", "/v1/members", string(change)); code != http.StatusOK ||
				strings.Contains(body, `"error"`) {
				t.Fatalf("replace in group %d: %d %s", group, code, body)
			}
			await(t, "the group serves", func() bool {
				code, _ := get(t, lost, fmt.Sprint("/readyz?group=", group))
				return code == http.StatusOK
			})
		}
		replace(1)
		if code, reason := get(t, lost, "/readyz"); code != http.StatusServiceUnavailable || !strings.Contains(reason, "new disk: group 2") {
			t.Errorf("/readyz: %d %s", code, reason)
		}
		if s := statusOf(t, lost); s.State != admin.StateNotReady || !s.NewDisk || s.Summary.NotReady != 1 {
			t.Errorf("status: %+v", s)
		}
		replace(2)
		waitReady(t, lost)
	})
}

// A node loses its log, and gets a config that lists the members of another cluster with the same ID.
func TestRejoiningNodeDoesNotProxyToAnotherCluster(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		others := threeConfigs(t)
		for _, cfg := range others {
			cfg.Raft.Balance = false
		}
		first := openAll(t, others, groupsService)[0]
		createGroup(t, first, openClient(t, others[0].Self().Client), 2)
		awaitRegistered(t, others[0])
		for _, g := range first.Node().Groups() { // while member 3 leads, the node does not even create a new log
			if err := g.TransferLeadership(t.Context(), 1); err != nil {
				t.Fatal(err)
			}
		}
		servers, configs := loseLog(t, time.Second)
		lost := configs[2]
		for _, s := range slices.Backward(servers) {
			closeServer(t, s)
		}
		copy(lost.Members, others[0].Members[:2])
		serve(t, lost, groupsService)
		await(t, "the node has contacted the other cluster", func() bool {
			s := statusOf(t, lost)
			return s.NewDisk && slices.ContainsFunc(s.Peers, func(p admin.Peer) bool { return strings.Contains(p.LastError, "wrong cluster") })
		})
		time.Sleep(10 * lost.Raft.ReplaceAfter)
		if s := statusOf(t, lost); s.UUID != "" {
			t.Errorf("the node has joined cluster %s, which does not dial it", s.UUID)
		}
		dial(t, lost).expect("incr\r\n", "-CLUSTERDOWN timed out waiting for a leader; not applied, try again")
		dial(t, others[0]).expect("get\r\n", ":0")
		if m := statusOf(t, others[0]).Groups[0].Membership; len(m.NewDisks) > 0 || !slices.Contains(m.Voters, statusOf(t, others[2]).Self) {
			t.Errorf("other cluster's membership = %+v, want it unchanged", m)
		}
	})
}
