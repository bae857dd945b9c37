package server_test

import (
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
)

// A client sends a write to a node without a leader, and disconnects. The test uses a real socket, because the server queries the kernel
// for the connection's state.
func TestWriteOfDisconnectedClientIsWithdrawn(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	configs := threeConfigs(t)
	cfg := configs[0]
	cfg.Limits.RequestTimeout = 10 * waitMax // only the disconnect can end the write
	servers := serveAll(t, configs, counterService)
	leaveAlone(t, servers, 0)
	c := dial(t, cfg)
	c.send("incr\r\n")
	// After a stall of the process, a write whose client has already left would be rejected before it is counted.
	await(t, "the write is admitted", func() bool { return servers[0].Node().Group(1).Status().Inflight > 0 })
	if err := c.conn.Close(); err != nil {
		t.Fatal(err)
	}
	await(t, "the write ends as not applied", func() bool {
		return parseMetrics(metricsText(t, cfg, "/metrics"))[`connect_commands_total{kind="write",outcome="not_applied"}`] == 1
	})
}
