package httpapi

import (
	"cmp"
	"fmt"
	"mime"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/watch"
)

// The headers of a request that follows a read, in their canonical form.
const (
	afterHeader     = "Connect-After"
	waitHeader      = "Connect-Wait"
	lastEventHeader = "Last-Event-Id"
)

// The headers of the response to a read.
const (
	idHeader   = "Connect-Id"
	anewHeader = "Connect-Anew"
)

const eventStreamType = "text/event-stream"

const (
	waitDefault = 30 * time.Second // proxies commonly end a request after 60 s of silence
	waitMax     = 10 * time.Minute
	// waitPattern describes the usual spellings up to waitMax in the OpenAPI document.
	waitPattern = `^(([1-5]?[0-9]{1,2}|600)s?|([0-9]|10)m|[0-9]{1,5}ms)$`
)

// following is how a request wants to follow its read. A plain request has neither isStream nor after.
type following struct {
	isStream bool
	after    answerID      // the answer that the client has
	wait     time.Duration // of a long request
}

func (f following) isPlain() bool { return !f.isStream && f.after == answerID{} }

// parseFollowing reads the headers of a request. An empty header counts as absent, so that a loop can begin without an ID.
func parseFollowing(h http.Header, spec *commands.Spec) (f following, err error) {
	valueOf := func(name string) string { return strings.Join(h[name], ", ") } // a repeated header is then malformed
	from, after, wait := afterHeader, valueOf(afterHeader), valueOf(waitHeader)
	f.isStream = spec.Kind == commands.Read && prefersStream(valueOf("Accept")) // a write is answered in JSON, whatever is accepted
	switch {
	case !f.isStream && after == "" && wait == "":
		return f, nil
	case spec.Kind != commands.Read:
		return f, fmt.Errorf("'%s' is a write, and only a read can be watched: omit %s and %s; not applied",
			spec.Name, afterHeader, waitHeader)
	}
	// A library that reconnects repeats the headers of its first request, and adds the newer Last-Event-ID.
	if last := valueOf(lastEventHeader); f.isStream && last != "" {
		from, after = "Last-Event-ID", last
	}
	var ok bool
	if f.after, ok = parseID(after); !ok && after != "" {
		return f, fmt.Errorf("%s is %.80q: want the unmodified %s of a response or ID of an event", from, after, idHeader)
	}
	if f.wait, ok = parseWait(wait); !ok {
		return f, fmt.Errorf("%s is %.80q: want a duration from 0s to 10m, such as 45s, or a number of seconds", waitHeader, wait)
	}
	return f, nil
}

func parseWait(text string) (wait time.Duration, ok bool) {
	if text == "" {
		return waitDefault, true
	}
	if strings.Trim(text, "0123456789.") == "" {
		text += "s"
	}
	wait, err := time.ParseDuration(text)
	return wait, err == nil && wait >= 0 && wait <= waitMax
}

// prefersStream reports whether an Accept header ranks events above JSON. Of two with the same weight the first wins. A wildcard
// never selects events.
func prefersStream(accept string) (prefers bool) {
	if !strings.Contains(strings.ToLower(accept), eventStreamType) {
		return false
	}
	best := 0.0
	for item := range strings.SplitSeq(accept, ",") {
		mediaType, parameters, err := mime.ParseMediaType(item)
		if err != nil || mediaType != eventStreamType && mediaType != "application/json" {
			continue
		}
		if weight, err := strconv.ParseFloat(cmp.Or(parameters["q"], "1"), 64); err == nil && weight > best {
			best, prefers = weight, mediaType == eventStreamType
		}
	}
	return prefers
}

// answerID names an answer of a read, and where in the log it holds. With the digest any node can tell whether a client has the
// present answer, without a history of answers. The zero value stands for no answer.
type answerID struct {
	index      uint64
	digest     string
	generation string
}

// String returns INDEX-DIGEST, and -GENERATION after that if the cluster has one. Clients treat the text as opaque.
func (id answerID) String() string {
	text := strconv.FormatUint(id.index, 10) + "-" + id.digest
	if id.generation != "" {
		text += "-" + id.generation
	}
	return text
}

var idForm = regexp.MustCompile(`^([0-9]{1,19})-([0-9a-f]{16})(?:-([0-9A-Za-z._-]+))?$`)

// parseID is the inverse of String.
func parseID(text string) (id answerID, ok bool) {
	parts := idForm.FindStringSubmatch(text)
	if parts == nil {
		return answerID{}, false
	}
	index, err := strconv.ParseUint(parts[1], 10, 64)
	return answerID{index: index, digest: parts[2], generation: parts[3]}, err == nil
}

// advance moves id on to a message. It reports whether the client needs the message's answer, and whether that answer belongs to
// another history than the previous one.
func (id *answerID) advance(m watch.Message) (isChanged, isAnew bool) {
	before := *id
	id.index, id.generation = m.Index, m.Generation
	if m.Answer != nil {
		id.digest = m.Answer.Digest()
	}
	// An index goes back within a generation only if the cluster has lost all its data, and has begun again.
	isAnew = before.digest != "" && (id.generation != before.generation || id.index < before.index)
	return m.Answer != nil && (isAnew || id.digest != before.digest), isAnew
}
