package server

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/server/internal/background/effects"
	"github.com/connectraft/connect/server/internal/request/backend"
	"github.com/connectraft/connect/statemachine"
)

// WhileLeader returns a copy of the service that calls run in a new goroutine whenever the node becomes the leader of group 1.
// ctx is canceled when [Server.IsLeader] becomes false, and caller sends commands to group 1. If run panics, it is called again
// after a second. Otherwise it is called again in the same term only if the quorum falls silent and returns, and not before the
// previous call has returned.
//
// An in-process write to group 1 with ctx, or a context derived from it, is never applied after a write of a later leader. It fails
// with a node.NotLeaderError instead. This does not hold for writes to shards.
//
// WhileLeader does not provide mutual exclusion: two calls can overlap briefly during a leader change.
//
// After a restore or recovery, run is not called until an operator runs "connect effects resume". That needs data in the format
// of release 0.15 or later.
func (s Service) WhileLeader(run func(ctx context.Context, caller statemachine.Caller)) Service {
	if run == nil || s.whileLeader != nil {
		s.err = errors.Join(s.err, errors.New("server: WhileLeader must be called at most once, with a non-nil function"))
	}
	s.whileLeader = run
	return s
}

func (s Service) effects() []*typed.Declaration {
	return slices.DeleteFunc(slices.Clone(s.internal), func(d *typed.Declaration) bool { return d.Effect == nil })
}

// checkEffectsBound returns an error for each unbound effect. Tests and offline tools run no effects, so they skip this check.
func (s Service) checkEffectsBound() (err error) {
	for _, d := range s.effects() {
		if d.Effect.Run == nil {
			err = errors.Join(err, fmt.Errorf("server: effect %s is unbound: pass the result of its Bind method to Typed", d.Name))
		}
	}
	return err
}

// internalFrees reports whether a command is an internal write that usually frees memory, such as an effect's result.
func (s Service) internalFrees(command []byte) bool {
	name, _, err := typed.Split(command)
	return err == nil && slices.ContainsFunc(s.internal, func(d *typed.Declaration) bool { return d.Frees && d.Name == string(name) })
}

// effectCaller returns the caller that the effects of a group receive. On a sharded cluster it routes each command by its key.
func (s *Server) effectCaller(group uint64) statemachine.Caller {
	if s.backend.ShardCount() > 0 {
		return shardCaller{s}
	}
	return s.Group(group)
}

// shardCaller reports the destination of each call to the effect runner.
type shardCaller struct{ *Server }

func (c shardCaller) Call(ctx context.Context, request statemachine.Request) ([]byte, error) {
	admitted, err := c.admit(backend.FirstGroup, request)
	if err != nil {
		return nil, err
	}
	end, err := effects.BeginShardCall(ctx, admitted.Group.ID())
	if err != nil {
		return nil, err
	}
	defer end()
	return c.Server.Call(ctx, request)
}
