package httpapi

import (
	"fmt"
	"net/http"
	"time"

	"github.com/connectraft/connect/server/internal/request/watch"
)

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
