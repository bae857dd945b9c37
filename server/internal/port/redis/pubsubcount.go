package redis

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/engine/peerrpc"
	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/port/redis/pubsub"
)

// handlePubSub implements PUBSUB. It reports the selected group's subscriptions across all nodes.
func handlePubSub(c *connection, dst []byte, argv [][]byte) []byte {
	name, args := strings.ToLower(string(argv[1])), argv[2:]
	query := pubsub.CountQuery{Kind: pubsub.Channel, Pattern: "*"}
	if strings.HasPrefix(name, "shard") {
		query.Kind = pubsub.Shard
	}
	switch name {
	case "channels", "shardchannels":
		if len(args) > 1 {
			return resp.AppendError(dst, "ERR unknown subcommand or wrong number of arguments for '"+string(argv[1])+"'. Try PUBSUB HELP.")
		}
		if len(args) == 1 {
			query.Pattern = string(args[0])
		}
		return c.appendClusterCounts(dst, query, func(counts pubsub.Counts) []byte { return appendBulks(dst, slices.Sorted(maps.Keys(counts))) })
	case "numsub", "shardnumsub":
		if len(args) == 0 {
			return resp.AppendArray(dst, 0)
		}
		for _, channel := range args {
			query.Names = append(query.Names, string(channel))
		}
		return c.appendClusterCounts(dst, query, func(counts pubsub.Counts) []byte {
			dst = resp.AppendArray(dst, 2*len(args))
			for _, channel := range query.Names {
				dst = resp.AppendInt(resp.AppendBulk(dst, channel), counts[channel])
			}
			return dst
		})
	case "numpat":
		if len(args) > 0 {
			return resp.AppendError(dst, commands.WrongArity("pubsub|numpat"))
		}
		query.Kind = pubsub.Pattern
		return c.appendClusterCounts(dst, query, func(counts pubsub.Counts) []byte { return resp.AppendInt(dst, int64(len(counts))) })
	case "help":
		return commands.AppendTree(dst, resp.V2, commands.Flags{
			"These subcommands report the subscriptions on all nodes:", "CHANNELS [pattern]",
			"NUMSUB [channel ...]", "NUMPAT", "SHARDCHANNELS [pattern]", "SHARDNUMSUB [shardchannel ...]"})
	}
	return unknownSubcommand(dst, argv)
}

const countTimedOut = "UNKNOWN timed out counting subscriptions; try again"

// appendClusterCounts runs a query on all nodes, and appends either an error or the result of appendCounts.
func (c *connection) appendClusterCounts(dst []byte, query pubsub.CountQuery, appendCounts func(pubsub.Counts) []byte) []byte {
	if c.isLate { // the commands of a batch share one timeout
		return resp.AppendError(dst, countTimedOut)
	}
	ctx := c.timeout.Context()
	counts, err := c.countOnAllNodes(ctx, c.client.group, query)
	switch c.isLate = ctx.Err() != nil; {
	case errors.Is(err, node.ErrTooLarge):
		return resp.AppendError(dst, fmt.Sprintf("TOOLARGE the pattern exceeds %d KiB", peerrpc.RequestBytesMax>>10))
	case errors.Is(err, pubsub.ErrTooManyNames):
		return resp.AppendError(dst, fmt.Sprintf("TOOLARGE %v: their names exceed %d MiB; narrow the query", err,
			peerrpc.ResponseBytesMax>>20))
	case err != nil:
		return resp.AppendError(dst, c.failure(err, commands.Read).Error())
	case c.isLate:
		return resp.AppendError(dst, countTimedOut)
	}
	return appendCounts(counts)
}

// countOnAllNodes sums a group's subscriptions across nodes. The result is incomplete if ctx is done.
func (p *Protocol) countOnAllNodes(ctx context.Context, g *node.Group, query pubsub.CountQuery) (pubsub.Counts, error) {
	if err := g.CatchUp(ctx); err != nil { // a partitioned node would return only its own counts
		return nil, err
	}
	responses, err := p.backend.PeerRPC.Broadcast(ctx, g.ID(), query.EncodeRequest())
	if err != nil {
		return nil, err
	}
	counts := p.pubsub.Count(ctx, g.ID(), query)
	for _, response := range responses {
		if err := counts.Add(response); err != nil {
			return nil, err
		}
	}
	return counts, nil
}
