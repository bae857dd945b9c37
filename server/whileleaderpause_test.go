package server_test

import (
	"context"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/system/warnings"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

var noteMessage = statemachine.Write("note", func(s *struct{ Sum int }, _ statemachine.Meta, n int) (int, error) {
	s.Sum += n
	return s.Sum, nil
})

// consumerNode is a single node whose service has a WhileLeader function, but no outbox.
type consumerNode struct {
	*testing.T
	cfg    *config.Config
	server *server.Server
	calls  atomic.Int64 // since the last start
}

func withConsumerNode(t *testing.T, settings string, test func(*consumerNode)) {
	nettest.Virtual(t, func(t *testing.T) {
		n := &consumerNode{T: t}
		n.server, n.cfg = open(t, n.service, settings)
		awaitReady(t, n.server)
		if _, err := noteMessage.Call(t.Context(), n.server, 1); err != nil { // the group is no longer new
			t.Fatal(err)
		}
		n.expect("a new cluster", false)
		test(n)
	})
}

func (n *consumerNode) service() server.Service {
	return server.Typed(func() *struct{ Sum int } { return new(struct{ Sum int }) }, noteMessage).
		WhileLeader(func(context.Context, statemachine.Caller) { n.calls.Add(1) })
}

func (n *consumerNode) restart(isRestored bool) {
	next := generation.New(generation.ID(n.server.Node().Generation()))
	closeServer(n.T, n.server)
	if isRestored {
		if err := generation.Write(n.cfg.Node.Data, next); err != nil {
			n.Fatal(err)
		}
	}

	n.calls.Store(0)
	n.server = serve(n.T, n.cfg, n.service)
	awaitReady(n.T, n.server)
}

func (n *consumerNode) post(path string) {
	n.Helper()
	if status, body := operate(n.T, n.cfg, http.MethodPost, path, "{}"); status != http.StatusOK {
		n.Fatal(status, body)
	}
}

func (n *consumerNode) expect(when string, isPaused bool) {
	n.Helper()
	time.Sleep(5 * time.Second) // on the virtual clock
	isReported := warnings.PausedWhileLeader.IsIn(statusOf(n.T, n.cfg).WarningDetails)
	if calls := n.calls.Load(); (calls == 0) != isPaused || isReported != isPaused {
		n.Fatalf("%s: %d calls, reported as paused: %t; want paused: %t", when, calls, isReported, isPaused)
	}
}

func TestWhileLeaderIsPausedInEachNewGeneration(t *testing.T) {
	t.Parallel()
	withConsumerNode(t, "", func(n *consumerNode) {
		for range 2 {
			n.restart(true)
			n.expect("after a restore", true)
			n.post("/v1/upgrade/finalize")
			n.restart(false)
			n.expect("after a restart", true)

			n.post("/v1/effects/resume")
			n.expect("after the resume", false)
			n.restart(false)
			n.expect("after a replay", false)
			if err := n.server.Snapshot(n.Context()); err != nil {
				n.Fatal(err)
			}
			n.restart(false)
			n.expect("after a snapshot", false)
		}
	})
}

// A hold keeps the format of release 0.14, which did not pause the function.
func TestUpgradeOfARestoredClusterDoesNotPauseWhileLeader(t *testing.T) {
	t.Parallel()
	for _, finalizes := range []bool{false, true} {
		withConsumerNode(t, "[upgrade]\nhold = true\n", func(n *consumerNode) {
			n.restart(true)
			n.expect("under the hold", false)
			if finalizes {
				n.post("/v1/upgrade/finalize")
			}

			n.cfg.Upgrade.Hold = finalizes
			for range 2 {
				n.restart(false)
				n.expect("after the upgrade", false)
			}
			n.restart(true)
			n.expect("after another restore", true)
		})
	}
}
