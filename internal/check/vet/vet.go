// Package vet reads the source of a service and reports mistakes: commands that depend on more than their state and
// arguments, changes that are lost or half done, and callers that cannot work.
//
// A false alarm costs more than a missed mistake, so each rule stays silent where the source leaves room for doubt. The
// package is for smtest and the command line, and is not linked into a service.
package vet

import (
	"cmp"
	"context"
	"fmt"
	"go/ast"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
)

// Finding is a mistake in the source.
type Finding struct {
	File string // relative to the working directory
	Line int
	// Problem says what the line does and why that harms, and Remedy what to do.
	Problem, Remedy string
	// Chain leads from the command to the function with the line. It is empty for a mistake outside commands.
	Chain []string
	// IsAdvice is set if the line is a likely mistake, but no certain nondeterminism. Such a finding is a warning.
	IsAdvice bool
	// IsUncertain marks advice that correct code can also get. It stays a warning if the user treats other advice as errors.
	IsUncertain bool
}

// AdviceFails reports whether the user has chosen to treat the advice of this package and of smtest as errors.
func AdviceFails() bool { return os.Getenv("CONNECT_ADVICE") == "fail" }

// IsWarning reports whether a build passes despite the finding.
func (f Finding) IsWarning() bool { return f.IsAdvice && (f.IsUncertain || !AdviceFails()) }

func (f Finding) String() string {
	text := fmt.Sprintf("%s:%d: %s", f.File, f.Line, f.Problem)
	if len(f.Chain) > 0 {
		text += "\n    in " + strings.Join(f.Chain, " -> ")
	}
	return text + "\n    " + f.Remedy
}

// Hint says how to silence a finding. Print it once, after the findings.
const Hint = "To suppress a finding, end its line with the comment " + allowMark + " REASON"

const allowMark = "//connect:allow"

// Check returns the mistakes in the packages that the patterns name in dir, and in the packages of the same module that they
// import. It does not read tests. There is at most one finding for a line.
func Check(ctx context.Context, dir string, patterns ...string) ([]Finding, error) {
	return check(ctx, dir, patterns, false)
}

// CheckStrict is like [Check], but also reports exported errors that callers cannot match, even if no caller tries to.
func CheckStrict(ctx context.Context, dir string, patterns ...string) ([]Finding, error) {
	return check(ctx, dir, patterns, true)
}

func check(ctx context.Context, dir string, patterns []string, isStrict bool) (findings []Finding, err error) {
	defer recoverInto(&err)
	p, err := load(ctx, dir, patterns, false)
	if err != nil {
		return nil, err
	}
	p.checkReach()
	for _, p.follows = range []accessorMode{certainAccessors, possibleAccessors, noAccessors} { // the other rules need the last mode
		p.checkChanges()
	}
	p.checkDeclarations()
	p.checkNestedMaps()
	p.checkIndexes()
	p.checkGraces()
	p.checkKeys()
	p.checkCallers()
	p.checkEffectErrors()
	if isStrict {
		p.checkExportedErrors()
	}
	return p.sortedFindings(), nil
}

// recoverInto turns a panic into an error, so that a bug in a rule does not end connect dev and its nodes. It must be deferred.
func recoverInto(err *error) {
	if r := recover(); r != nil {
		*err = fmt.Errorf("internal error in the analyzer (this is a bug in Connect): %v\n%s", r, debug.Stack())
	}
}

func (p *program) sortedFindings() []Finding {
	return slices.SortedFunc(maps.Values(p.findings), func(a, b Finding) int {
		return cmp.Or(cmp.Compare(a.File, b.File), cmp.Compare(a.Line, b.Line))
	})
}

// line is a line of a source file.
type line struct {
	file   string
	number int
}

func (p *program) lineOf(pos token.Pos) line {
	at := p.files.Position(pos)
	if short, err := filepath.Rel(p.dir, at.Filename); err == nil {
		at.Filename = short
	}
	return line{at.Filename, at.Line}
}

// place returns the file and the line of a node, for a message.
func (p *program) place(n ast.Node) string {
	at := p.lineOf(n.Pos())
	return fmt.Sprintf("%s:%d", at.file, at.number)
}

// noteAllowed records the lines of a file that have the mark and a reason.
func (p *program) noteAllowed(file *ast.File) {
	for _, group := range file.Comments {
		for _, c := range group.List {
			if _, reason, _ := strings.Cut(c.Text, allowMark+" "); strings.TrimSpace(reason) != "" {
				p.allowed[p.lineOf(c.Pos())] = true
			}
		}
	}
}

func (p *program) report(n ast.Node, chain []string, problem, remedy string) {
	p.add(n, Finding{Problem: problem, Remedy: remedy, Chain: chain})
}

// advise is like report, but adds a warning. Certain nondeterminism is never a warning.
func (p *program) advise(n ast.Node, problem, remedy string) {
	p.add(n, Finding{Problem: problem, Remedy: remedy, IsAdvice: true})
}

// add records a finding for the line of a node. An error replaces advice on the same line, and any finding replaces an uncertain one.
func (p *program) add(n ast.Node, f Finding) {
	at := p.lineOf(n.Pos())
	f.File, f.Line = at.file, at.number
	if p.follows == possibleAccessors {
		f.IsAdvice, f.IsUncertain = true, true
	}
	earlier, has := p.findings[at]
	replacesAdvice := earlier.IsAdvice && !f.IsAdvice
	if (!has || earlier.IsUncertain || replacesAdvice) && !p.allowed[at] {
		p.findings[at] = f
	}
}

// Format returns the findings, followed by [Hint]. prefix precedes each finding that is not a warning.
func Format(prefix string, findings []Finding) string {
	var b strings.Builder
	for _, f := range findings {
		label := prefix
		if f.IsWarning() {
			label = "warning: "
		}
		b.WriteString(label + f.String() + "\n")
	}
	return b.String() + Hint
}
