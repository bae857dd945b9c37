package httpapi

import (
	"context"
	"time"

	"github.com/connectraft/connect/internal/engine/idempotency"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/backend"
	"github.com/connectraft/connect/server/internal/request/watch"
)

// serveWrite serves a write with waitHeader.
func (s *watcher) serveWrite(target watch.Request, wait time.Duration) {
	response, err := s.await(target, time.After(wait))
	if err != nil {
		s.fail(err)
		return
	}
	s.stop()
	defer s.backend.HoldResponse(commands.Write, len(response))()
	writeResponse(s.w, s.spec, commands.JSONOf(s.spec.Declaration, response))
}

// await runs a write at each of its turns until it proceeds. On timeout it returns the write's own error.
//
// An idempotency key stores the first response, so a write with a key runs at most once. Once the key
// is stored, the write needs no turn, because the earlier request may have taken the last job.
func (s *watcher) await(target watch.Request, timeout <-chan time.Time) ([]byte, error) {
	wait, key := s.spec.Declaration.Wait, idempotency.FromContext(s.r.Context())
	if key != nil {
		lookUp := func() (bool, error) { return s.isStored(target, key) }
		s.keyWatch = s.backend.Watches.WatchKey(target.Group, key.Canonical, lookUp)
		defer s.keyWatch.Close()
	}

	if response, isDone, err := s.repeatIfStored(target, key); isDone {
		return response, err
	}
	if err := s.queue.Watch(target); err != nil {
		return nil, err
	}

	// The first message has no timeout, so that even the shortest wait evaluates the condition.
	for m, err := s.next(nil); ; m, err = s.next(timeout) {
		switch {
		case err == errWaitTimeout:
			if response, isDone, err := s.repeatIfStored(target, key); isDone {
				return response, err
			}
			return typed.AppendFailure(nil, wait.Failure), nil
		case err == errKeyStored:
			return s.attempt(target)
		case err != nil:
			return nil, err
		case m.IsTurn():
			if response, err := s.attempt(target); err != nil || key != nil || !wait.MustWait(response) {
				return response, err
			}
		}
	}
}

// repeatIfStored returns the first response for a key, which may be nil. isDone is false if there is none.
func (s *watcher) repeatIfStored(target watch.Request, key *idempotency.Key) (_ []byte, isDone bool, _ error) {
	if key == nil {
		return nil, false, nil
	}
	if isStored, err := s.isStored(target, key); !isStored {
		return nil, err != nil, err
	}
	response, err := s.attempt(target)
	return response, true, err
}

// isStored looks up a key with a linearizable read.
func (s *watcher) isStored(target watch.Request, key *idempotency.Key) (bool, error) {
	ctx, cancel := context.WithTimeout(s.r.Context(), s.backend.Config.Limits.RequestTimeout)
	defer cancel()
	lookup := backend.Request{Kind: commands.Read, Group: target.Group, Command: key.Lookup()}
	result, err := lookup.Do(ctx)
	return err == nil && string(result.Answer) != idempotency.NotStored, err
}

func (s *watcher) attempt(target watch.Request) ([]byte, error) {
	ctx, cancel := context.WithTimeout(s.r.Context(), s.backend.Config.Limits.RequestTimeout)
	defer cancel()
	result, err := s.backend.Execute(ctx, backend.NewRequest(target.Group, target.Query, s.spec))
	return result.Answer, err
}
