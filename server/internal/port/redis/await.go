package redis

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/watch"
)

// awaitSecondsMax keeps the timeout of AWAIT within a time.Duration.
const awaitSecondsMax = 1e9

// addAwait adds AWAIT to a typed service.
func (t builtinTable) addAwait(service commands.Table) {
	if service.AreTyped() {
		t["await"] = &builtin{declare("await", -3, "timeout write [argument ...]",
			"Waits until a write can proceed, and runs it."), handleAwait, true}
	}
}

func handleAwait(c *connection, dst []byte, argv [][]byte) []byte {
	seconds, err := strconv.ParseFloat(string(argv[1]), 64)
	spec := c.backend.Commands.Find(argv[2:])
	isTimeout := err == nil && seconds >= 0 && seconds <= awaitSecondsMax
	if !isTimeout || spec == nil || !spec.Declaration.Waits() {
		return resp.AppendError(dst, fmt.Sprintf("ERR cannot await %.*q for %.*q: want a number of seconds, or 0 for no limit, "+
			"and a write that is declared with Waits", commands.EchoBytes, argv[2], commands.EchoBytes, argv[1]))
	}
	r, err := c.admit(spec, argv[2:])
	if err != nil {
		return resp.AppendError(dst, err.Error())
	}

	var deadline time.Time
	if seconds > 0 {
		deadline = time.Now().Add(time.Duration(seconds * float64(time.Second)))
	}
	c.handleBlocking(r, func(b *blockedCommand, connCtx context.Context, command []byte) ([]byte, error) {
		response, err := b.await(connCtx, command, deadline)
		if err != nil {
			return nil, err
		}
		return commands.AppendTypedResponse(nil, c.client.version, spec.Declaration, response), nil
	})
	return dst
}

// await runs a typed write at each of its turns until it proceeds. On timeout it returns the write's own error.
func (b *blockedCommand) await(connCtx context.Context, command []byte, deadline time.Time) ([]byte, error) {
	wait, stream := b.spec.Declaration.Wait, b.backend.Watches.NewStream()
	defer stream.Close()
	b.turns = stream.Ready()
	m := watch.Message{Err: stream.Watch(watch.Request{Group: b.group, Query: command, Bytes: int64(len(command))})}

	var timeoutAt time.Time // zero until the first response, so that even the shortest wait evaluates the condition
	for ok := true; m.Err == nil; m, ok = stream.Next() {
		if m.Response != nil {
			timeoutAt = deadline
		}
		if m.IsTurn() {
			if result, err := b.attempt(connCtx, command); err != nil || !wait.MustWait(result.Answer) {
				return result.Answer, err
			}
		} else if !ok {
			if retry, err := b.awaitRetry(connCtx, nil, timeoutAt); !retry {
				return typed.AppendFailure(nil, wait.Failure), err
			}
		}
	}
	return nil, b.failure(m.Err, commands.Read)
}
