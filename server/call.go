package server

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/backend"
	"github.com/connectraft/connect/statemachine"
)

var _ statemachine.Starter = (*Server)(nil)

// Call runs a command on group 1, in-process. It is usually called through the command's Call method:
//
//	hold, err := seats.Reserve.Call(ctx, s, seats.ReserveArgs{Seat: "1A", Who: "ann", For: time.Minute})
//
// On a sharded cluster, a request for group 1 runs on the shard that owns its key. This also applies to Start, Stream and Group.
//
// For a RESP request, created with client.Command, the response is RESP-encoded.
//
// Any node accepts any command. For errors other than the service's own, node.OutcomeOf reports whether the command may
// have been applied, and node.AdviceOf reports whether and where to retry. If ctx has no deadline, the call times out after
// limits.request_timeout.
func (s *Server) Call(ctx context.Context, request statemachine.Request) ([]byte, error) {
	return groupCaller{server: s, id: backend.FirstGroup}.Call(ctx, request)
}

// Group returns a caller that sends commands to the given Raft group.
func (s *Server) Group(id uint64) statemachine.Caller { return groupCaller{server: s, id: id} }

type groupCaller struct {
	server     *Server
	id         uint64
	hasSession bool // a write is proposed in the session of its group
}

// admit validates and routes a request addressed to the given group. If one of the service's own declarations encoded it, the
// arguments are already valid, and the user and roles fields are preserved.
func (s *Server) admit(group uint64, r statemachine.Request) (backend.Request, error) {
	in := backend.Input{Command: r.Command, Kind: commands.Write, GroupID: cmp.Or(private.Of(r).Shard(), group)}
	if r.IsRead {
		in.Kind = commands.Read
	}
	if d := private.Of(r).Declaration(); d != nil {
		switch spec := s.backend.Commands[d.Name]; {
		case spec == nil || spec.Declaration == nil:
		case spec.Declaration == d:
			in.Spec = spec
		default:
			if err := spec.Declaration.CheckLayouts(d.Layouts()); err != nil {
				return backend.Request{}, asRejection(err)
			}
		}
	}
	request, err := s.backend.Admit(in, nil)
	return request, asRejection(err)
}

func (c groupCaller) Call(ctx context.Context, r statemachine.Request) ([]byte, error) {
	s := c.server
	request, err := s.admit(c.id, r)
	if err != nil {
		return nil, err
	}
	ctx, cancel := s.withDefaultTimeout(ctx)
	defer cancel()
	if err := s.backend.AwaitDatabaseLayout(ctx, request.Group, request.Kind); err != nil {
		return nil, err
	}
	request.Started = time.Now()
	request.MinIndex = private.Of(r).MinIndex()
	ctx = s.backend.StartSpan(ctx, &request)
	var result node.Result
	inSession := c.hasSession && request.Kind == commands.Write
	if inSession {
		result, err = s.sessions.of(request.Group).propose(ctx, request.Command)
	} else if page := s.backend.SharePage(&request).Wait(ctx); page != nil {
		result.Answer = bytes.Clone(page.Bytes) // the caller may change it
	} else {
		result, err = request.Do(ctx)
	}
	s.backend.Finish(&request, result.Answer, err)
	if err != nil {
		return nil, err
	}
	if inSession { // the group keeps the response for retries, so the caller must not share it
		return request.ConvertResponse(bytes.Clone(result.Answer)), nil
	}
	return request.ConvertResponse(s.cloneIfForwarded(&request, result.Answer)), nil
}

// largeReadBytes is the size above which the response to a read is not copied. Most reads are local. If one was forwarded,
// the strings that a typed command decodes from a response this large are copies, so they do not retain the peer message.
const largeReadBytes = 64 << 10

// cloneIfForwarded copies the response to a forwarded command. Such responses share the buffer of one peer message, and the
// decoded strings would keep that entire buffer alive.
func (s *Server) cloneIfForwarded(request *backend.Request, response []byte) []byte {
	isLargeRead := request.Kind == commands.Read && len(response) > largeReadBytes
	if isLargeRead || request.Group.Leader() == s.backend.Config.Node.ID {
		return response
	}
	return bytes.Clone(response)
}

func (s *Server) withDefaultTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, s.backend.Config.Limits.RequestTimeout)
}

// Start is the asynchronous form of [Server.Call]. Call Wait exactly once on the result. Until then, or until the result is
// garbage collected, the response counts against the node's memory budget for responses.
func (s *Server) Start(ctx context.Context, r statemachine.Request) statemachine.Pending {
	if ctx.Err() != nil {
		return &pending{err: fmt.Errorf("%w: %w", node.ErrWithdrawn, context.Cause(ctx))}
	}
	request, err := s.admit(backend.FirstGroup, r)
	if err == nil && !s.layout.IsDecided() {
		ctx, cancel := s.withDefaultTimeout(ctx)
		defer cancel()
		err = s.backend.AwaitDatabaseLayout(ctx, request.Group, request.Kind)
	}
	if err != nil {
		return &pending{err: err}
	}
	request.Started = time.Now()
	request.Term = private.Of(request.Group).TermOf(ctx)
	p := &pending{server: s, request: request}
	s.backend.StartSpan(ctx, &p.request)
	p.call = p.request.Start()
	p.cleanup = runtime.AddCleanup(p, node.Call.Discard, p.call)
	return p
}

// pending implements statemachine.Pending.
type pending struct {
	server  *Server
	request backend.Request
	call    node.Call
	cleanup runtime.Cleanup // discards the response if the caller never waits
	err     error           // set if the command was rejected before it started
}

func (p *pending) Wait(ctx context.Context) ([]byte, error) {
	if p.err != nil {
		return nil, p.err
	}
	p.cleanup.Stop()
	ctx, cancel := p.server.withDefaultTimeout(ctx)
	defer cancel()
	result, err := p.call.Wait(ctx)
	if _, isNotLeader := errors.AsType[*node.NotLeaderError](err); isNotLeader || errors.Is(err, node.ErrOverloaded) {
		// The command was not applied. Retry it and wait for capacity, as Call does.
		ctx := private.Of(p.request.Group).WithTerm(ctx, p.request.Term)
		result, err = p.request.Do(trace.ContextWithSpan(ctx, p.request.Span))
	}
	p.server.backend.Finish(&p.request, result.Answer, err)
	if err != nil {
		return nil, err
	}
	return p.request.ConvertResponse(p.server.cloneIfForwarded(&p.request, result.Answer)), nil
}

// Node returns the underlying node, which provides events, status and membership changes. The server owns the node; do not
// close it.
func (s *Server) Node() *node.Node { return s.backend.Node }

// Snapshot takes a snapshot of group 1 on this node; see node.Group.Snapshot.
func (s *Server) Snapshot(ctx context.Context) error {
	_, err := s.backend.DefaultGroup.Snapshot(ctx)
	return err
}

// IsLeader reports whether this node is the leader of group 1, runs that group and hears its quorum. That can change at any time, so
// use the result as a hint for where to run work, not for mutual exclusion. Implement locks as commands of the service.
func (s *Server) IsLeader() bool { return s.backend.DefaultGroup.IsLeader() }

// WaitReady waits until the node is ready to serve clients, as reported by /readyz. If ctx is done first, the error
// includes the reason why the node is not ready. WaitReady returns an error immediately if the node or its state machine
// has failed, or the server is closed. A failed shard counts only if another node would serve clients better.
func (s *Server) WaitReady(ctx context.Context) error {
	ticker := time.NewTicker(readyPollInterval)
	defer ticker.Stop()
	for {
		err := s.backend.ReadyForClients(0)
		if err == nil || errors.Is(err, node.ErrClosed) || errors.Is(err, node.ErrGroupFailed) {
			return err
		}
		select {
		case <-ticker.C:
		case <-s.Done():
			return s.Err()
		case <-ctx.Done():
			return errors.Join(context.Cause(ctx), err)
		}
	}
}

const readyPollInterval = 10 * time.Millisecond

// rejectedError reports that an in-process request failed validation. It wraps the cause, so errors.Is matches the service's own
// errors.
type rejectedError struct{ cause *statemachine.Error }

// asRejection converts a RESP error to a rejectedError. It returns nil for nil.
func asRejection(err error) error {
	if err == nil {
		return nil
	}
	return &rejectedError{statemachine.ParseError(err.Error())}
}

func (e *rejectedError) Error() string { return e.cause.Error() }

func (e *rejectedError) Unwrap() error { return e.cause }

// Advice is called by node.AdviceOf.
func (e *rejectedError) Advice() node.Advice {
	a := node.Advice{Outcome: node.NotApplied, RetrySafe: true}
	switch e.cause.Code() {
	case "UPGRADING":
		a.Ask = node.RetryOnAnyNode
	case "NOGROUP":
		a.Ask = node.RetryOnAnotherNode
	}
	return a
}
