// Package warnings collects a node's warnings about its state. They come from checks that can be wrong, so they affect neither
// health nor exit codes.
package warnings

import (
	"log/slog"
	"slices"
	"sync"
)

// ChangedReplay starts the warning that a replay has changed a result. The status identifies that warning by this text, which
// members of earlier releases also send, so it must not change.
const ChangedReplay = "a replay has changed the result"

// countMax limits the warnings of one node. Further ones are dropped.
const countMax = 32

// List logs each distinct warning once, and keeps it for the node's status until the process ends. It is safe for concurrent use.
type List struct {
	// Logger must be set before Add is called.
	Logger *slog.Logger

	mu    sync.Mutex
	texts []string
}

// Add reports a warning. text ends with the section of the manual that has the remedy. Equal texts are merged across groups and
// members, so details such as a log index belong in attrs, which are only logged.
func (l *List) Add(text string, attrs ...any) {
	l.mu.Lock()
	isNew := len(l.texts) < countMax && !slices.Contains(l.texts, text)
	if isNew {
		l.texts = append(l.texts, text)
	}
	l.mu.Unlock()

	if isNew {
		l.Logger.Warn("state warning", append([]any{"warning", text}, attrs...)...)
	}
}

// All returns the warnings, oldest first.
func (l *List) All() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.texts)
}
