package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/auth"
	"github.com/connectraft/connect/server/internal/request/metrics"
	"github.com/connectraft/connect/server/internal/request/watch"
	"github.com/connectraft/connect/statemachine"
)

// rightsPeriod is how often the rights of an idle subscriber are checked.
const rightsPeriod = 2 * time.Second

// errTimeUp says that no message has come in the time given.
var errTimeUp = errors.New("httpapi: wait timed out")

// subscriber is a request that follows a read: a stream of events, or a long request. It runs on the goroutine of its handler.
type subscriber struct {
	*api
	w      http.ResponseWriter
	r      *http.Request
	spec   *commands.Spec
	outbox *watch.Outbox
	rights <-chan time.Time // ticks when they are to be checked; nil = the cluster has no users
	id     answerID         // of the answer that the client has, or is about to get
}

// subscribersOf returns how many of the port's connections may follow reads. The others stay free for plain requests: a worker that is
// told of a job has to be able to claim it.
func subscribersOf(connections int) int { return max(1, connections-max(1, connections/10)) }

// follow answers a request that follows a read.
func (a *api) follow(w http.ResponseWriter, r *http.Request, spec *commands.Spec, to watch.Subscription, f following) {
	select {
	case a.subscribers <- struct{}{}:
		defer func() { <-a.subscribers }()
	default:
		a.backend.Metrics.Refused.Inc()
		a.answerClusterError(w, fmt.Errorf("%w: %d HTTP connections are in use by watches, "+
			"and the rest of limits.connections is reserved for "+
			"other requests", statemachine.ErrWatchLimit, cap(a.subscribers)), commands.Read)
		return
	}
	s := &subscriber{api: a, w: w, r: r, spec: spec, outbox: a.backend.Watches.NewOutbox(), id: f.after}
	defer s.outbox.Close()
	if a.backend.Guard != nil {
		ticker := time.NewTicker(rightsPeriod)
		defer ticker.Stop()
		s.rights = ticker.C
	}
	end := time.Now().Add(f.wait)
	switch first, err := s.subscribe(to); {
	case err != nil:
		s.answerError(err)
	case f.isStream:
		s.stream(first)
	default:
		s.answerChange(first, end)
	}
}

// subscribe returns the first message, which has as much time as a plain read.
func (s *subscriber) subscribe(to watch.Subscription) (watch.Message, error) {
	if err := s.outbox.Subscribe(to); err != nil {
		return watch.Message{}, err
	}
	m, err := s.next(time.After(s.backend.Config.Limits.RequestTimeout))
	switch {
	case err != errTimeUp:
		return m, err
	case to.Group.Leader() == 0:
		return m, node.ErrNoLeader
	}
	return m, context.DeadlineExceeded
}

// next waits for a message. It fails with errTimeUp when timeUp delivers; any other error ends the subscriber.
func (s *subscriber) next(timeUp <-chan time.Time) (watch.Message, error) {
	for {
		if err := s.backend.Guard.Recheck(metrics.PortHTTP, s.r); err != nil {
			return watch.Message{}, err
		}
		if m, ok := s.outbox.Next(); ok {
			return m, m.Err
		}
		select {
		case <-s.outbox.Wake():
		case <-s.rights:
		case <-timeUp:
			return watch.Message{}, errTimeUp
		case <-s.r.Context().Done():
			return watch.Message{}, s.r.Context().Err()
		}
	}
}

// answerChange serves a long request: it answers with the first answer that the client does not have, or with 204 at end.
func (s *subscriber) answerChange(m watch.Message, end time.Time) {
	timeUp := time.After(time.Until(end))
	isChanged, isAnew := s.id.advance(m)
	for !isChanged {
		var err error
		if m, err = s.next(timeUp); err == errTimeUp {
			break
		}
		if err != nil {
			s.answerError(err)
			return
		}
		isChanged, isAnew = s.id.advance(m)
	}
	s.leave()
	s.w.Header().Set(idHeader, s.id.String())
	if !isChanged {
		s.w.WriteHeader(http.StatusNoContent)
		return
	}
	if isAnew {
		s.w.Header().Set(anewHeader, "true")
	}
	answerService(s.w, m.Answer.JSON(s.spec.Declaration))
}

// leave ends the waiting, before an ordinary response is written.
func (s *subscriber) leave() {
	s.outbox.Close()
	s.server.RenewWriteTime(s.w)
}

// answerError answers with the error that has ended the subscriber.
func (s *subscriber) answerError(err error) {
	s.leave()
	status, text := s.failure(err)
	if status == http.StatusUnauthorized {
		auth.Challenge(s.w)
	}
	answerJSON(s.w, status, text)
}

// failure returns the status and the JSON for an error that has ended the subscriber.
func (s *subscriber) failure(err error) (status int, text []byte) {
	if err == auth.ErrNoAuth {
		return http.StatusUnauthorized, errorJSON(err.Error())
	}
	return s.clusterError(err, commands.Read)
}

// silenceMax is after how long a stream sends an empty comment, so that proxies keep it open. Confirmations come sooner, unless the
// election timeout is long.
const silenceMax = 10 * time.Second

// stream serves the subscriber with server-sent events, beginning with the message m.
func (s *subscriber) stream(m watch.Message) {
	if answer := m.Answer.JSON(s.spec.Declaration); answer.IsBroken {
		s.leave()
		answerService(s.w, answer)
		return
	}
	end := s.server.Stream(s.w, s.r, s.backend.Config.Limits.RequestTimeout)
	defer end()
	s.w.Header().Set("Content-Type", eventStreamType)
	s.w.Header().Set("X-Accel-Buffering", "no") // for nginx
	if s.r.Method == http.MethodHead {
		return
	}
	silence := time.NewTimer(silenceMax)
	defer silence.Stop()
	// A write that has failed makes the flush fail too, so only the flush is checked.
	flush := http.NewResponseController(s.w).Flush
	for goesOn := s.writeMessage(m); flush() == nil && goesOn; {
		silence.Reset(silenceMax)
		switch m, err := s.next(silence.C); err {
		case nil:
			goesOn = s.writeMessage(m)
		case errTimeUp:
			fmt.Fprint(s.w, ":\n\n")
		default:
			_, text := s.failure(err)
			s.writeEnd(text)
			goesOn = false
		}
	}
}

// writeMessage writes an answer that the client does not have as an event, and any other message as a comment. It reports whether the
// stream goes on.
func (s *subscriber) writeMessage(m watch.Message) (goesOn bool) {
	isChanged, isAnew := s.id.advance(m)
	if !isChanged {
		fmt.Fprintf(s.w, ": unchanged at index %d\n\n", m.Index)
		return true
	}
	answer := m.Answer.JSON(s.spec.Declaration)
	if answer.IsBroken {
		s.writeEnd(answer.Text)
		return false
	}
	if isAnew { // without an id: a client that loses its connection before the answer is told again
		s.writeEvent("event: anew", fmt.Appendf(nil, `{"generation":%q}`, m.Generation))
	}
	s.writeEvent("id: "+s.id.String(), answer.Text)
	return true
}

// writeEnd writes the last event. Its name is not "error", which EventSource uses for a broken connection.
func (s *subscriber) writeEnd(failure []byte) {
	s.outbox.Close()
	s.writeEvent("event: end", failure)
}

// writeEvent writes an event with one field besides its data, which is JSON and so has no line break.
func (s *subscriber) writeEvent(field string, data []byte) {
	fmt.Fprint(s.w, field, "\ndata: ")
	_, _ = s.w.Write(data) // not through fmt, which would copy what subscribers share
	fmt.Fprint(s.w, "\n\n")
}
