package server_test

import (
	"slices"
	"testing"

	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
)

func TestWaitCountsQuorumReplicas(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		configs := threeConfigs(t)
		servers := serveAll(t, configs, shapesService)
		follower := (slices.IndexFunc(servers, (*server.Server).IsLeader) + 1) % 3
		c := dial(t, configs[follower])
		c.expect("make null\r\nwait 1 0\r\nwait 2 100\r\n", "$-1", ":1", ":1")
		c.expect("wait 2 0\r\n", "-ERR WAIT counts only the replicas in a quorum; numreplicas must be at most 1")
		c.expect("wait 1 -1\r\nwait x 0\r\n", "-ERR timeout is negative", "-ERR value is not an integer or out of range")
	})
}
