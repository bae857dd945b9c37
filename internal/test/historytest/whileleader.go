package historytest

import (
	"context"
	"math/rand/v2"
	"sync"

	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// leaderCall is a call of the WhileLeader function. Writers keep using it after its cancellation, as a paused goroutine
// would, so only its term can stop them.
type leaderCall struct {
	ctx     context.Context
	term    uint64
	server  *server.Server
	caller  statemachine.Caller
	session statemachine.Caller
}

// leaderCalls holds all calls on one node, oldest first.
type leaderCalls struct {
	mu    sync.Mutex
	calls []*leaderCall
}

func (l *leaderCalls) add(call *leaderCall) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.calls = append(l.calls, call)
}

// pick usually returns the latest call, and sometimes an earlier one. It returns nil if there is none.
func (l *leaderCalls) pick() *leaderCall {
	l.mu.Lock()
	defer l.mu.Unlock()

	switch {
	case len(l.calls) == 0:
		return nil
	case rand.N(4) == 0:
		return l.calls[rand.N(len(l.calls))]
	}
	return l.calls[len(l.calls)-1]
}

// whileLeader returns the WhileLeader function of node i.
func (r *run) whileLeader(i int) func(context.Context, statemachine.Caller) {
	return func(ctx context.Context, caller statemachine.Caller) {
		s := r.nodes[i].server.Load()
		term := private.Of(s.Node().Group(1)).TermOf(ctx)
		if term == 0 {
			r.t.Errorf("node %d: the context of WhileLeader has no term", i+1)
		}
		r.nodes[i].leaderCalls.add(&leaderCall{context.WithoutCancel(ctx), term, s, caller, s.Session()})
	}
}

// leaderWrites has a write for each path that binds a command to the term of its context, by operation kind.
var leaderWrites = map[string]func(context.Context, *leaderCall, incrementArgs) (int, error){
	"WhileLeader Call": func(ctx context.Context, c *leaderCall, args incrementArgs) (int, error) {
		return increment.Call(ctx, c.caller, args)
	},
	"WhileLeader session write": func(ctx context.Context, c *leaderCall, args incrementArgs) (int, error) {
		return increment.Call(ctx, c.session, args)
	},
	"WhileLeader Start": func(ctx context.Context, c *leaderCall, args incrementArgs) (int, error) {
		return increment.Start(ctx, c.server, args)(ctx)
	},
}

// writeAsLeader writes with a WhileLeader context of node i. Its timeout outlasts every fault, so the write is still
// waiting when a former leader learns of its successor. All these writes use one counter, which orders them.
func (r *run) writeAsLeader(i int, kind string) {
	call := r.nodes[i].leaderCalls.pick()
	if call == nil {
		return
	}
	ctx, cancel := context.WithTimeout(call.ctx, requestTimeout)
	defer cancel()

	op := r.history.startWrite(kind, keys[0])
	op.term = call.term
	result, err := leaderWrites[kind](ctx, call, incrementArgs{Key: op.key, ID: op.id})
	r.history.finish(op, result, err)
}
