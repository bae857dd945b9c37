package smtest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// tally counts what became of the commands of all seeds, by name.
type tally map[string]*count

// unnamed stands in a tally for the commands that have no name.
const unnamed = "(unnamed)"

type count struct {
	declaration      *typed.Declaration // nil = the command is not typed
	applied          int
	refused, leftOut reasons

	unchanged       int  // how often it was applied and left the state as it was
	mayChange       bool // it has changed the state, or was applied unobserved
	refusalsWatched int
}

// reasons counts the errors of a command.
type reasons struct {
	total int
	list  []reason // the first reasonsMax different ones
}

type reason struct {
	key, example string
	times        int
}

const reasonsMax = 4

func (r *reasons) add(key, example string) {
	r.total++
	key, example = excerpt(key, "", 150), excerpt(example, "", 150) // errors that differ only after the cut are one reason
	if i := slices.IndexFunc(r.list, func(one reason) bool { return one.key == key }); i >= 0 {
		r.list[i].times++
	} else if len(r.list) < reasonsMax {
		r.list = append(r.list, reason{key, example, 1})
	}
}

func (r reasons) String() string {
	var parts []string
	others := r.total
	for _, one := range r.list {
		parts, others = append(parts, fmt.Sprintf("%d %q", one.times, one.example)), others-one.times
	}
	if others > 0 {
		parts = append(parts, fmt.Sprintf("%d others", others))
	}
	return strings.Join(parts, ", ")
}

func (t tally) of(name string, d *typed.Declaration) *count {
	if name = cmp.Or(name, unnamed); t[name] == nil {
		t[name] = &count{declaration: d}
	}
	return t[name]
}

func (t tally) names() []string { return slices.Sorted(maps.Keys(t)) }

func (t tally) String() string {
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "command\tapplied\trejected\tskipped\treason")
	for _, name := range t.names() {
		fmt.Fprintf(w, "%s\t%d\t%d\t%d\t%s\n", name, t[name].applied, t[name].refused.total, t[name].leftOut.total, t[name].why())
	}
	_ = w.Flush() // a Builder does not fail
	return text.String()
}

func (n *count) why() string {
	var parts []string
	if n.refused.total > 0 {
		parts = append(parts, "rejected: "+n.refused.String())
	}
	if n.leftOut.total > 0 {
		parts = append(parts, "skipped: "+n.leftOut.String())
	}
	return strings.Join(parts, "; ")
}

// refusalOf returns the error in the answer to a typed command, or nil.
func refusalOf(r statemachine.Request, answer []byte) *typed.Failure {
	_, failure, _ := private.Of(r).Declaration().Tree(answer)
	return failure
}

// outcome returns the name of a command and the error in its answer, as far as the kind of machine tells them.
func (s *subject) outcome(r statemachine.Request, answer []byte) (name string, refusal *typed.Failure) {
	if d := private.Of(r).Declaration(); d != nil {
		return d.Name, refusalOf(r, answer)
	}
	apply := reflect.TypeOf(s.method("Apply"))
	if apply == nil || apply.In(apply.NumIn()-1) != reflect.TypeFor[server.Command]() {
		return s.eventName(r), nil
	}
	if text, isError := bytes.CutPrefix(answer, []byte("-")); isError {
		e := statemachine.ParseError(string(bytes.TrimSpace(text)))
		refusal = &typed.Failure{Code: e.Code(), Text: e.Error()}
	}
	_, word, _, _ := wire.ParseCommand(r.Command)
	return strings.ToLower(string(word)), refusal
}

// count applies the commands to a copy, and adds them to the tally.
func (c *check) count(withCopy copies) error {
	for _, one := range c.leftOut {
		c.tally.of(declaredName(one.request), private.Of(one.request).Declaration()).leftOut.add(one.err.Error(), one.err.Error())
	}
	if err := c.checkDrawn(); err != nil {
		return err
	}
	return withCopy(func(r *replica) error {
		r.name = firstCopy.name
		if c.seed == c.seeds[0] {
			c.judgeCode()
		}
		for i, request := range c.requests {
			before := r.watch(i)
			if err := r.applyAudited(i); err != nil {
				return err
			}
			if err := r.checkInvariants(); err != nil {
				return fmt.Errorf("after %s, %w", c.command(i), err)
			}
			name, refusal := c.outcome(request, r.answers[i])
			if code := typed.ClusterCodeIn(r.answers[i]); code != "" && refusal != nil {
				return c.blameCode(name, private.Of(request).Declaration(), code)
			}
			n := c.tally.of(name, private.Of(request).Declaration())
			if refusal == nil {
				n.applied++
			} else if text := refusal.Code + " " + refusal.Text; refusal.Code == "ERR" {
				n.refused.add(text, text)
			} else {
				n.refused.add(refusal.Code, text)
			}
			if before != nil {
				r.judgeEffect(i, n, before, refusal)
			}
			c.counted.Inputs, c.counted.Answers = append(c.counted.Inputs, c.input(i)), append(c.counted.Answers, bytes.Clone(r.answers[i]))
		}
		return c.checkOpenBuilds(r.queries)
	})
}

// blameCode returns the error for a command that has answered with a code of the cluster. d is nil for a RESP command.
func (s *subject) blameCode(name string, d *typed.Declaration, code string) error {
	place := s.methodPlace("Apply")
	if d != nil {
		place = s.place(d.Func)
	}
	return fmt.Errorf("smtest: the command %s%s returns the error code %s. That code is reserved, so clients get "+
		"ERR instead.\nChoose another code: see \"Errors of your service\" in docs/clients.md", name, place, code)
}

// judge returns an error for the commands that the test has not tested, or that do nothing.
func (s *subject) judge() error {
	var errs []error
	for _, name := range s.tally.names() {
		n := s.tally[name]
		if name == unnamed || s.exempts(name) {
			continue
		}
		place := ""
		if n.declaration != nil {
			place = s.place(n.declaration.Func)
		}
		var why string
		switch {
		case n.applied > 0:
			errs = append(errs, s.judgeWrite(n))
			continue
		case len(s.seeds) == 1 && (n.refused.total > 0 || n.leftOut.total == 0): // one seed proves too little
			continue
		case n.declaration == nil: // a Draw of words often yields wrong ones on purpose
			s.warn("the command %s was never applied: %s", name, n.why())
			continue
		case n.refused.total > 0:
			why = n.why() + ".\nGenerate arguments that the command accepts: smtest.Earlier provides IDs and tokens from earlier responses"
		case n.leftOut.total > 0:
			why = n.why() + ".\nFix the command, or generate valid arguments"
		default:
			why = "the Draw function never generates it.\nAdd the command to the Draw function"
		}
		errs = append(errs, fmt.Errorf("the command %s%s was never applied, so it is not tested: %s. "+
			"If this is intended, call smtest.Exempt(t, %q)",
			name, place, why, name))
	}
	return errors.Join(errs...)
}
