package server_test

import (
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/proctest"
)

const (
	noMember = "-CLOSED this node is not a member of the cluster, see /readyz; not applied, try another node"
	noGroup2 = "-NOGROUP group 2 does not run on this node; not applied"
)

// A node loses its data directory and waits for an operator. It proxies its clients to members until it is removed, including connections
// that were opened while no member was running.
func TestANodeWithoutDataIsAProxy(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, testANodeWithoutDataIsAProxy)
}

func testANodeWithoutDataIsAProxy(t *testing.T) {
	servers, configs := openThree(t, groupsService)
	dial(t, configs[0]).expect("incr\r\n", ":1")
	createGroup(t, servers[0], openClient(t, configs[0].Self().Client), 2)
	awaitRegistered(t, configs[0])
	lost := configs[2]
	lost.Raft.ReplaceAfter = -1
	closeServer(t, servers[2])
	if err := os.RemoveAll(lost.Node.Data); err != nil {
		t.Fatal(err)
	}
	proxy := serve(t, lost, groupsService)
	awaitReason := func(what string) {
		t.Helper()
		proctest.Within(t, waitMax, "/readyz reports "+what, func() bool {
			code, reason := operate(t, lost, "GET", "/readyz", "")
			return code == http.StatusServiceUnavailable && strings.Contains(reason, what)
		})
	}
	awaitReason("connect member replace 3=")
	c := dial(t, lost)
	c.expect("incr\r\nget\r\n", ":2", ":2")
	if r, err := openClient(t, lost.Self().Client).Write(t.Context(), client.Command("incr")); err != nil ||
		string(r.Answer) != ":3\r\n" {
		t.Errorf("the binary protocol: %q, %v", r.Answer, err)
	}
	half := dial(t, lost)
	half.send("get\r\nget\r\n")
	half.closeWrite()
	if first, second := half.line(), half.line(); first != ":3" || second != ":3" {
		t.Errorf("responses after a half-close = %q, %q; want :3 twice", first, second)
	}
	half.expectEnd()

	closeServer(t, servers[0])
	closeServer(t, servers[1])
	c.expectEnd()
	c, f := dial(t, lost), frames(t, lost.Self().Client)
	c.expect("get\r\n", noMember)
	groupConn := dial(t, lost) // uses only group 2, which is unknown to this node
	groupConn.expect("select 2\r\n", noGroup2)
	groupFrames := frames(t, lost.Self().Client)
	groupGet := wire.Frame{Kind: wire.Read, Request: wire.Request{Group: 2}, Payload: client.Command("get")}
	if reply := groupFrames.do(groupGet); reply.Status != wire.NoGroup {
		t.Errorf("a group without members: %v %q", reply.Status, reply.Payload)
	}
	get := wire.Frame{Kind: wire.Read, Payload: client.Command("get")}
	if reply := f.do(get); reply.Status != wire.Closed {
		t.Errorf("without members: %v %q", reply.Status, reply.Payload)
	}
	openAll(t, configs[:2], groupsService)
	proctest.Within(t, waitMax, "members serve the connections", func() bool {
		c.send("get\r\n")
		return c.line() == ":3" && f.do(get).Status == wire.OK
	})
	proctest.Within(t, waitMax, "members serve the connections to another group", func() bool {
		groupConn.send("select 2\r\n")
		return groupConn.line() == "+OK" && groupFrames.do(groupGet).Status == wire.OK
	})
	awaitReason("connect member replace 3=")

	if code, body := operate(t, configs[0], "POST", "/v1/members", `{"remove":[3]}`); code != http.StatusOK ||
		strings.Contains(body, `"error"`) {
		t.Fatalf("remove: %d %s", code, body)
	}
	awaitReason("connect member add")
	time.Sleep(time.Second) // the proxy caches the result of its last search for a member for 100 ms
	dial(t, lost).expect("get\r\n", noMember)
	c.expect("get\r\n", ":3")
	closeServer(t, proxy)
	c.expectEnd()
}

// awaitRegistered waits until a cluster of three has registered the incarnations of its members.
func awaitRegistered(t *testing.T, cfg *config.Config) {
	t.Helper()
	proctest.Within(t, waitMax, "all incarnations are registered", func() bool {
		known := 0
		for _, m := range statusOf(t, cfg).Groups[0].Membership.Voters {
			if m.Incarnation != 0 {
				known++
			}
		}
		return known == 3
	})
}
