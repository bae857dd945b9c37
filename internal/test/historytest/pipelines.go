package historytest

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// pipeline describes writes of one counter that are all sent before the first result is read.
type pipeline struct {
	key    string
	writes int
	// maxPause limits the random time between two writes. With 0, they arrive together.
	maxPause time.Duration
}

// redisPipeline sends a pipeline over a new Redis connection.
func (r *run) redisPipeline(address string, p pipeline) {
	ctx, cancel := context.WithTimeout(r.t.Context(), randomTimeout())
	defer cancel()
	conn, err := r.network.Dial(ctx, address)
	if err != nil {
		return
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(requestTimeout))

	sent := make([]*operation, p.writes)
	for i := range sent {
		sent[i] = r.history.startWrite("Redis write", p.key)
		_, _ = fmt.Fprintf(conn, "increment %s %d x\r\n", p.key, sent[i].id) // reading the reply reports the error
		time.Sleep(rand.N(p.maxPause + 1))
	}

	in := bufio.NewReader(conn)
	for _, op := range sent {
		result, err := redisResult(in)
		r.history.finish(op, result, err)
	}
	r.history.checkOrder(sent)
}

func redisResult(in *bufio.Reader) (int, error) {
	line, err := in.ReadString('\n')
	switch {
	case err != nil, strings.HasPrefix(line, "-UNKNOWN"):
		return 0, client.ErrUnknown
	case strings.HasPrefix(line, "-OVERLOADED"):
		return 0, node.ErrOverloaded
	case line[0] != ':':
		return 0, errors.New(line)
	}
	return strconv.Atoi(strings.TrimSpace(line[1:]))
}

// groupPipeline sends a pipeline with Group.Go, on which the Redis port relies. That port awaits each batch of input, so
// only scheduling can split its writes into concurrent messages to the leader. Here, every pause does.
func (r *run) groupPipeline(s *server.Server, p pipeline) {
	ctx, cancel := context.WithTimeout(r.t.Context(), requestTimeout)
	defer cancel()

	sent, waits := make([]*operation, p.writes), make([]func(context.Context) (int, error), p.writes)
	for i := range sent {
		sent[i] = r.history.startWrite("Group.Go", p.key)
		waits[i] = increment.Start(ctx, groupStarter{s}, incrementArgs{Key: p.key, ID: sent[i].id})
		time.Sleep(rand.N(p.maxPause + 1))
	}

	for i, op := range sent {
		result, err := waits[i](ctx)
		r.history.finish(op, result, err)
	}
	r.history.checkOrder(sent)
}

// groupStarter starts typed commands on group 1 with Group.Go. Unlike Server.Start, it never retries them.
type groupStarter struct{ *server.Server }

func (s groupStarter) Start(_ context.Context, request statemachine.Request) statemachine.Pending {
	return pendingCall{s.Node().Group(1).Go(request.Command)}
}

type pendingCall struct{ call node.Call }

func (p pendingCall) Wait(ctx context.Context) ([]byte, error) {
	result, err := p.call.Wait(ctx)
	return result.Answer, err
}
