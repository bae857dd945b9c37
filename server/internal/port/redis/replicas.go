package redis

import (
	"fmt"
	"strconv"

	"github.com/connectraft/connect/internal/protocol/resp"
)

// countReplicas answers WAIT. Its reply follows those to the earlier writes of the connection, which a majority of the voters has by
// then. One of these counts as the primary. Only the leader learns of further copies, so WAIT does not wait for them.
// It does not know which voters have acknowledged a write that is older than the present membership.
func countReplicas(c *connection, dst []byte, words [][]byte) []byte {
	wanted, err := strconv.ParseInt(string(words[1]), 10, 64)
	if err != nil {
		return resp.AppendError(dst, "ERR value is not an integer or out of range")
	}
	timeout, err := strconv.ParseInt(string(words[2]), 10, 64)
	voters := c.backend.Config.Shards.Replicas
	if !c.isSharded() {
		voters = len(c.client.group.Membership().Voters)
	}
	switch replicas := int64(voters / 2); {
	case err != nil:
		return resp.AppendError(dst, "ERR timeout is not an integer or out of range")
	case timeout < 0:
		return resp.AppendError(dst, "ERR timeout is negative")
	case timeout == 0 && wanted > replicas: // the client may take any number for success
		return resp.AppendError(dst, fmt.Sprintf("ERR WAIT counts only the replicas in a quorum; numreplicas must be at most %d", replicas))
	default:
		return resp.AppendInt(dst, replicas)
	}
}
