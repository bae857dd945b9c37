// Package warnings defines the warnings of a node's status, and collects them. They come from checks
// that can be wrong, so they affect neither health nor exit codes.
package warnings

import (
	"log/slog"
	"slices"
	"sync"
)

// Scope states which backups a warning affects.
type Scope string

const (
	None      Scope = ""           // no backup
	Source    Scope = "source"     // a backup from the member that reports the warning
	AnyMember Scope = "any-member" // a backup from any member
)

// Kind is a row of the table in kinds.go.
type Kind struct {
	Name   string
	scope  Scope
	remedy string // the section of the manual that has it
}

// Warning is one occurrence of a [Kind]. The zero value means that there is no warning.
type Warning struct {
	Kind  string `json:"kind,omitempty"` // Kind.Name
	Scope Scope  `json:"backup_scope,omitempty"`
	Text  string `json:"text"`
}

// New returns a warning whose text is problem, followed by a reference to the remedy. Equal texts are
// merged across groups and members, so problem must not have details such as a log index.
func (k Kind) New(problem string) Warning {
	return Warning{Kind: k.Name, Scope: k.scope, Text: problem + ". See " + k.remedy}
}

// IsIn reports whether list has a warning of this kind.
func (k Kind) IsIn(list []Warning) bool {
	return slices.ContainsFunc(list, func(w Warning) bool { return w.Kind == k.Name })
}

// Texts returns the text of each warning.
func Texts(list []Warning) (texts []string) {
	for _, w := range list {
		texts = append(texts, w.Text)
	}
	return texts
}

// countMax limits the warnings of one node. Further ones are dropped.
const countMax = 32

// List logs each distinct warning once, and keeps it for the node's status until the process ends. It is safe for concurrent use.
type List struct {
	// Logger must be set before Add is called.
	Logger *slog.Logger

	mu  sync.Mutex
	all []Warning
}

// Add reports a warning. attrs are only logged.
func (l *List) Add(w Warning, attrs ...any) {
	l.mu.Lock()
	isNew := len(l.all) < countMax && !slices.Contains(l.all, w)
	if isNew {
		l.all = append(l.all, w)
	}
	l.mu.Unlock()

	if isNew {
		l.Logger.Warn("state warning", append([]any{"warning", w.Text}, attrs...)...)
	}
}

// All returns the warnings, oldest first.
func (l *List) All() []Warning {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.all)
}
