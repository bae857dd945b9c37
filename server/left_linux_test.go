package server_test

import (
	"testing"
)

// TestWriteOfAClientThatHasLeftIsWithdrawn has a client send a write to a node without a leader, and close its connection. The
// socket is real, because the kernel is asked whether the client is still there.
func TestWriteOfAClientThatHasLeftIsWithdrawn(t *testing.T) {
	t.Parallel()
	configs := threeConfigs(t)
	cfg := configs[0]
	cfg.Limits.RequestTimeout = 10 * waitMax // only the end of the connection ends the write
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
		return figuresOf(metricsText(t, cfg, "/metrics"))[`connect_commands_total{kind="write",outcome="not_applied"}`] == 1
	})
}
