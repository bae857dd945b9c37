package server_test

import (
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/nettest"
)

// Only the user who opened a session can use or close it. The test uses every node, to cover both direct and forwarded requests.
func TestSessionBelongsToItsUser(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		configs, users := threeConfigs(t), filepath.Join(t.TempDir(), "users.toml")
		writeUsers(t, users, "web", "ops")
		for _, cfg := range configs {
			cfg.Access.Users = users
		}
		servers := serveAll(t, configs, counterService)
		send := func(node int, user string, request wire.Frame, want wire.Status) []byte {
			t.Helper()
			awaitReady(t, servers[node])
			raw := frames(t, configs[node].Self().Client)
			if reply := raw.do(wire.Login(0, user, "pass of "+user)); reply.Status != wire.OK {
				t.Fatalf("login of %s: %s", user, reply.Payload)
			}
			reply := raw.do(request)
			if reply.Status != want {
				t.Fatalf("request %v of %s on node %d: got %v %q, want %v", request.Kind, user, node+1, reply.Status, reply.Payload, want)
			}
			return reply.Payload
		}
		check := func(node int) {
			t.Helper()
			session, _ := wire.ParseSession(send(node, "web", wire.Frame{Kind: wire.OpenSession}, wire.OK))
			write := wire.Frame{Kind: wire.Write, Payload: client.Command("incr"), Request: wire.Request{Session: session, Sequence: 1}}
			closeSession := wire.Frame{Kind: wire.CloseSession, Request: wire.Request{Session: session}}
			first := string(send(node, "web", write, wire.OK))
			send(node, "ops", write, wire.SessionExpired)
			send(node, "ops", closeSession, wire.OK)
			if again := string(send(node, "web", write, wire.OK)); again != first {
				t.Errorf("the retry returned %q, want %q", again, first)
			}
			send(node, "web", closeSession, wire.OK)
			send(node, "web", write, wire.SessionExpired)
		}
		for node := range servers {
			check(node)
		}

		// After these restarts, no node has an announcement of node 3.
		closeServer(t, servers[2])
		for node := range 2 {
			closeServer(t, servers[node])
			servers[node] = serve(t, configs[node], counterService)
		}
		check(0)
		check(1)
	})
}
