package httpapi

import (
	"regexp"
	"strconv"

	"github.com/connectraft/connect/server/internal/request/watch"
)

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
