package config

import (
	"fmt"
	"strings"
	"unicode"
)

// Error lists every problem of a configuration, ordered by line. It is returned by [Load] and [Parse].
type Error struct {
	Problems []Problem
}

// Error returns one line for each problem.
func (e *Error) Error() string {
	lines := make([]string, len(e.Problems))
	for i, p := range e.Problems {
		lines[i] = p.Error()
	}
	return strings.Join(lines, "\n")
}

// Unwrap lets errors.Is and errors.As see the problems.
func (e *Error) Unwrap() []error {
	errs := make([]error, len(e.Problems))
	for i := range e.Problems {
		errs[i] = &e.Problems[i]
	}
	return errs
}

// Problem is one error in a configuration.
type Problem struct {
	// File is the path of the file, or "environment" or "command line".
	File string
	// Line is the 1-based line number, or 0 if no line applies. For a missing key, Line is the line of the enclosing
	// table, or 1 if the table is also missing.
	Line int
	// Key is the full name of the configuration key (such as raft.tick), environment variable or flag. It is empty if the
	// problem concerns the whole file.
	Key string
	// Value is the value as it was written; empty if there is none.
	Value string
	// Reason describes the problem. It is empty if Want is a sufficient explanation.
	Reason string
	// Want describes the allowed values.
	Want string
	// Err is the underlying error for an unreadable file or an unusable certificate, and nil otherwise.
	Err error
}

// Error returns the problem in the format "File:Line: Key = Value: Reason; want Want".
func (p *Problem) Error() string {
	var b strings.Builder
	if strings.ContainsFunc(p.File, unicode.IsControl) {
		b.WriteString(quote(p.File))
	} else {
		b.WriteString(p.File)
	}
	if p.Line > 0 {
		fmt.Fprintf(&b, ":%d", p.Line)
	}
	if p.Key != "" {
		b.WriteString(": " + p.Key)
	}
	if p.Value != "" {
		b.WriteString(" = " + p.Value)
	}
	b.WriteString(": ")
	if p.Reason != "" {
		b.WriteString(p.Reason + "; ")
	}
	b.WriteString("want " + p.Want)
	return b.String()
}

// Unwrap returns the cause, if there is one.
func (p *Problem) Unwrap() error { return p.Err }
