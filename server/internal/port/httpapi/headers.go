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

	"github.com/connectraft/connect/internal/state/feed"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/watch"
)

// Request headers for watches, in canonical form.
const (
	afterHeader     = "Connect-After"
	waitHeader      = "Connect-Wait"
	lastEventHeader = "Last-Event-Id"
)

// Response headers for reads.
const (
	idHeader    = "Connect-Id"
	resetHeader = "Connect-Anew"
)

const eventStreamType = "text/event-stream"

const (
	waitDefault = 30 * time.Second // proxies commonly have an idle timeout of 60 s
	waitMax     = 10 * time.Minute
	// waitPattern matches common duration formats up to waitMax, for the OpenAPI document.
	waitPattern = `^(([1-5]?[0-9]{1,2}|600)s?|([0-9]|10)m|[0-9]{1,5}ms)$`
)

// watchOptions holds the parsed watch headers. A plain request, which is not a watch, sets none of isStream, after, isAwait and isFeedPoll.
type watchOptions struct {
	isStream bool
	after    responseID    // the last response that the client received
	wait     time.Duration // the long-poll timeout

	isAwait    bool   // the request is a write that waits
	isFeedPoll bool   // the request is a long poll of a feed
	lastEvent  string // the cursor at which the event stream of a feed resumes
}

func (opts watchOptions) isPlain() bool {
	return !opts.isStream && !opts.isAwait && !opts.isFeedPoll && opts.after == responseID{}
}

// parseWatchOptions treats an empty header as absent, so that a client's polling loop can start without an ID.
func parseWatchOptions(h http.Header, spec *commands.Spec) (opts watchOptions, err error) {
	valueOf := func(name string) string { return strings.Join(h[name], ", ") } // a repeated header is then malformed
	from, after, wait := afterHeader, valueOf(afterHeader), valueOf(waitHeader)
	opts.isStream = spec.Kind == commands.Read && prefersStream(valueOf("Accept")) // writes ignore Accept and always return JSON
	isAwait := spec.Declaration.Waits() && after == ""
	switch {
	case !opts.isStream && after == "" && wait == "":
		return opts, nil
	case spec.Kind != commands.Read && !isAwait:
		return opts, fmt.Errorf("'%s' is a write, and only a read can be watched: omit %s, and %s unless the write "+
			"is declared with Waits; not applied", spec.Name, afterHeader, waitHeader)
	}
	var ok bool
	if opts.wait, ok = parseWait(wait); !ok {
		return opts, fmt.Errorf("%s is %.80q: want a duration from 0s to 10m, such as 45s, or a number of seconds", waitHeader, wait)
	}
	opts.isAwait = isAwait && opts.wait > 0
	if spec.Declaration.IsFeed() {
		if after != "" {
			return opts, fmt.Errorf("'%s' is a feed: omit %s, and pass the cursor in the argument after", spec.Name, afterHeader)
		}
		opts.isFeedPoll, opts.lastEvent = !opts.isStream, valueOf(lastEventHeader)
		if _, err := feed.Parse(opts.lastEvent); err != nil {
			return opts, fmt.Errorf("header Last-Event-ID: %w", err)
		}
		return opts, nil
	}
	// A library that reconnects repeats the headers of its first request, and adds the newer Last-Event-ID.
	if last := valueOf(lastEventHeader); opts.isStream && last != "" {
		from, after = "Last-Event-ID", last
	}
	if opts.after, ok = parseID(after); !ok && after != "" {
		return opts, fmt.Errorf("%s is %.80q: want the unmodified %s of a response or ID of an event", from, after, idHeader)
	}
	return opts, nil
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

// prefersStream reports whether an Accept header ranks server-sent events above JSON. On a tie, the first listed type wins.
// Wildcards are ignored.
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

// responseID identifies the response to a read, and the log index at which it was valid. The digest lets any node check whether a
// client is up to date, without storing past responses. The zero value means no response.
type responseID struct {
	index      uint64
	digest     string
	generation string
}

// String returns INDEX-DIGEST, followed by -GENERATION if the cluster has one. Clients treat the ID as opaque.
func (id responseID) String() string {
	text := strconv.FormatUint(id.index, 10) + "-" + id.digest
	if id.generation != "" {
		text += "-" + id.generation
	}
	return text
}

var idPattern = regexp.MustCompile(`^([0-9]{1,19})-([0-9a-f]{16})(?:-([0-9A-Za-z._-]+))?$`)

// parseID is the inverse of String.
func parseID(text string) (id responseID, ok bool) {
	parts := idPattern.FindStringSubmatch(text)
	if parts == nil {
		return responseID{}, false
	}
	index, err := strconv.ParseUint(parts[1], 10, 64)
	return responseID{index: index, digest: parts[2], generation: parts[3]}, err == nil
}

// advance updates id from m. It reports whether m's response must be sent to the client, and whether the cluster's history was
// reset since the previous response.
func (id *responseID) advance(m watch.Message) (isChanged, isReset bool) {
	before := *id
	id.index, id.generation = m.Index, m.Generation
	if m.Response != nil {
		id.digest = m.Response.Digest()
	}
	// Within a generation, the index decreases only if the cluster lost all its data and was bootstrapped again.
	isReset = before.digest != "" && (id.generation != before.generation || id.index < before.index)
	return m.Response != nil && (isReset || id.digest != before.digest), isReset
}
