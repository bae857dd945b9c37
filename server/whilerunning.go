package server

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/connectraft/connect/internal/system/async"
)

// WhileRunning returns a copy of the service for which [Main] and [Run] call run on every node, for example to serve another
// protocol. [Open] ignores it. run starts when the server is open, which may be before it is ready; see [Server.WaitReady].
//
// ctx is canceled when the node shuts down. The server stays open until run returns, for up to five seconds, so that run can
// finish its requests. If run returns an error earlier, the node stops with that error.
func (s Service) WhileRunning[F ~func(ctx context.Context, s *Server) error](run F) Service {
	// The method is generic so that the compiler loads Server, and compiles the generic types inside it, only where it is called.
	if run == nil || s.whileRunning != nil {
		s.err = errors.Join(s.err, errors.New("server: WhileRunning must be called at most once, with a non-nil function"))
	}
	s.whileRunning = (func(context.Context, *Server) error)(run)
	return s
}

// startWhileRunning starts the function passed to WhileRunning, if any. failed receives its error. stop cancels it and waits.
func (s *Server) startWhileRunning(ctx context.Context) (failed <-chan error, stop func() error) {
	run, _ := s.service.whileRunning.(func(context.Context, *Server) error)
	if run == nil {
		return nil, func() error { return nil }
	}
	ctx, cancel := context.WithCancel(ctx)
	failure := make(chan error, 1)
	done := async.Start(func() {
		if err := run(ctx, s); err != nil && ctx.Err() == nil {
			failure <- err
		}
	})
	return failure, func() error {
		cancel()
		select {
		case <-done:
			return nil
		case <-time.After(drainTimeout):
			return fmt.Errorf("server: the function passed to WhileRunning is still running %v after its cancellation", drainTimeout)
		}
	}
}
