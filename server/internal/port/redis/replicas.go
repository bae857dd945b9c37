package redis

import (
	"fmt"
	"strconv"

	"github.com/connectraft/connect/internal/protocol/resp"
)

// handleWait implements WAIT. Its reply is ordered after the connection's earlier writes, which a quorum has stored by then, so it
// returns the quorum size minus one for the primary. It does not wait for more replicas, which only the leader tracks. The count is
// based on the current membership, even for writes that predate it.
func handleWait(c *connection, dst []byte, argv [][]byte) []byte {
	wanted, err := strconv.ParseInt(string(argv[1]), 10, 64)
	if err != nil {
		return resp.AppendError(dst, errNotInteger.Error())
	}
	timeout, err := strconv.ParseInt(string(argv[2]), 10, 64)
	voters := c.backend.Config.Shards.Replicas
	if !c.isSharded() {
		voters = len(c.client.group.Membership().Voters)
	}
	switch replicas := int64(voters / 2); {
	case err != nil:
		return resp.AppendError(dst, "ERR timeout is not an integer or out of range")
	case timeout < 0:
		return resp.AppendError(dst, "ERR timeout is negative")
	case timeout == 0 && wanted > replicas: // without a timeout, the client may treat any count as success
		return resp.AppendError(dst, fmt.Sprintf("ERR WAIT counts only the replicas in a quorum; numreplicas must be at most %d", replicas))
	default:
		return resp.AppendInt(dst, replicas)
	}
}
