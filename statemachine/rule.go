package statemachine

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/state/typed"
)

// Rule is a declaration that changes how commands are applied. Pass it to the service along with the commands.
//
// A group stores the rules of its service version, and rejects a binary that adds, removes or changes one for that version. Use
// [Rule.Since] and [Rule.Until] to change the rules of a deployed service.
type Rule[S any] struct{ rule *rule }

// rule implements Rule.
type rule struct {
	reservedName
	isAtomic bool
	// timer and grace are the arguments of Grace.
	timer string
	grace time.Duration
	index *indexDefinition
}

var errIsRule = errors.New("the name is declared as a rule")

// declare names the rule by its description, which contains a space, unlike the name of a command.
func (r *rule) declare(source any, description string) {
	r.reservedName = reserveName(description, source, errIsRule)
	r.declaration.Rule = description
}

func newRule[S any](description string, r *rule) *Rule[S] {
	declared := &Rule[S]{r}
	r.declare(declared, description)
	return declared
}

// Atomic declares that a write which returns an error changes nothing: no Map, field, timer, effect or event. To count a failure,
// such as a wrong password, return a result instead. Handlers of timers and effects return no error, and a panic or a [Fatal] error
// still stops the replica.
//
// Each write copies the fields outside Maps, and whatever the elements that it accesses refer to, so keep collections in Maps, and
// search them with [Map.Scan]. The service does not start if its state has a Go map outside Map elements, a nested Map, or its own
// Snapshot or Freeze method.
//
// Nor does it start with floating-point keys, or with a marshaler that contains an interface, a function, a channel or a lock.
// The error names the field. The node logs the first write that copies more than 256 KiB.
//
// Each write of a Redis transaction rolls back separately. Timers that fire before a failed write keep their changes, and the
// function of an [Upgrade] is not rolled back.
func Atomic[S any]() *Rule[S] {
	r := newRule[S]("atomic writes", &rule{isAtomic: true})
	r.rule.declaration.TemporaryCode = typed.IndexingCode
	return r
}

// Temporary declares that an idempotency key does not store the errors with the code of err. A retry with the same key runs the write
// again. That is safe only if the error has changed nothing, so the service must be [Atomic].
// Such an error describes only one attempt: an earlier one whose outcome is unknown may still be applied.
func Temporary[S any](err *Error) *Rule[S] {
	r := newRule[S]("temporary error "+err.code, new(rule))
	r.rule.declaration.TemporaryCode = err.code
	return r
}

// Grace gives a [Timer] a grace period of at least a second: after an outage, it does not fire until the group has accepted writes
// for that long. Use it for deadlines that clients could not postpone meanwhile; a [Lease] includes it. Full memory or a full disk
// is not an outage, so mark the write that postpones a deadline with [Command.Frees].
//
// An outage is a gap in the log of more than a fifth of the period, and at least 0.6 s. To distinguish it from idleness, the leader
// proposes an entry every tenth of the period while a deadline is within the period. Later outages pause the grace period of an
// overdue timer, but do not restart it. A stall of the leader's state machine counts as a gap, except for its first 0.4 s.
func Grace[S any](timer On[S], period time.Duration) *Rule[S] {
	name := timer.Declaration().Name
	r := newRule[S](fmt.Sprintf("grace of %v for timer %s", period, name), &rule{timer: name, grace: period})
	r.rule.declaration.IsGrace = true
	if period < time.Second {
		addError(r.rule.declaration, "want a period of at least 1s")
	}
	return r
}

// Since makes the rule start at a service version, so that a deployed service can adopt it in a rolling upgrade. It declares that
// version, which needs an [Upgrade] only to convert data. Since returns r.
func (r *Rule[S]) Since(version int) *Rule[S] {
	setVersion(r.rule.declaration, &r.rule.declaration.Since, version)
	return r
}

// Until ends the rule before a service version, and declares that version. Until returns r.
func (r *Rule[S]) Until(version int) *Rule[S] {
	setVersion(r.rule.declaration, &r.rule.declaration.Until, version)
	return r
}

// Since makes the command fail with [ErrInactive] until a service version is active. Since returns c.
func (c *Command[S, A, R]) Since(version int) *Command[S, A, R] {
	setVersion(c.untyped.declaration, &c.untyped.declaration.Since, version)
	return c
}

// ErrInactive is the error of a command whose service version is not active yet. Nothing was applied, and a later retry can succeed.
// Its HTTP status is 503, and it is always a [Temporary] error.
var ErrInactive = NewError(typed.InactiveCode, "the command needs a service version that is not active yet")

// setVersion sets d.Since or d.Until.
func setVersion(d *typed.Declaration, field *int, version int) {
	if version < 2 || version > contract.VersionMax {
		addError(d, fmt.Sprintf("invalid version %d: want 2 to %d", version, contract.VersionMax))
		return
	}
	*field = version
	if d.Until != 0 && d.Until <= d.Since {
		addError(d, "Until must be later than Since")
	}
}

func addError(d *typed.Declaration, problem string) {
	d.Err = errors.Join(d.Err, fmt.Errorf("%s: %s", d.Name, problem))
}

// HTTPStatus makes the HTTP port respond with the status 403, 404 or 412 instead of 409 to a command that returns the code of err.
// Pass the result to the service along with the commands. The status is not replicated, so it can change without a version.
func HTTPStatus[S any](err *Error, status int) On[S] {
	r := newRule[S]("HTTP status of "+err.code, new(rule))
	d := r.rule.declaration
	d.Rule, d.HTTPStatuses = "", map[string]int{err.code: status}
	if !slices.Contains([]int{403, 404, 412}, status) {
		addError(d, fmt.Sprintf("invalid status %d: want 403, 404 or 412", status))
	}
	if err.code == otherCode {
		addError(d, "want an error with its own code")
	}
	return r
}

// Declaration implements [On].
func (r *Rule[S]) Declaration() *typed.Declaration  { return r.rule.declaration }
func (r *Rule[S]) bind(stateOf[S]) (binding, error) { return r.rule, nil }

// reservedName is a binding that accepts no commands. reason is the error for one.
type reservedName struct {
	declaration *typed.Declaration
	reason      error
}

// reserveName declares an internal name, which need not be valid for a command.
func reserveName(name string, source any, reason error) reservedName {
	d := typed.Declare("reserved", false, reflect.TypeFor[struct{}](), reflect.TypeFor[struct{}]())
	d.Name, d.IsInternal, d.Source = name, true, source
	return reservedName{d, reason}
}

func (r *reservedName) Declaration() *typed.Declaration { return r.declaration }

func (r *reservedName) apply(_ any, meta Meta, _ []byte) ([]byte, error) {
	return nil, unknownCommand(meta, r.declaration.Name, r.reason)
}

func (r *reservedName) query(any, []byte) ([]byte, error) {
	return typed.AppendFailure(nil, failureOf(r.reason)), nil
}
