package smtest

import (
	"bytes"
	"cmp"
	"fmt"
	"path"
	"reflect"
	"runtime"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/statemachine"
)

const (
	// A write should use Scan if it copies at least copiedRowsMin rows, and at least copiesPerChange for each one that it changes.
	copiedRowsMin   = 16
	copiesPerChange = 8
	// heldPerCommand is how many requests of each command and seed are repeated with an incomplete index.
	heldPerCommand = 4
)

// auditor is the machine of statemachine.NewMachine.
type auditor interface{ SetAudit(*typed.Audit) }

// applyAudited applies request i, and reports mistakes in its use of Maps and indexes.
func (r *replica) applyAudited(i int) error {
	m, ok := r.machine.(auditor)
	if !ok {
		return r.apply(i+1, nil)
	}
	var ignored error
	audit := &typed.Audit{HoldsBuilds: r.holdsBuilds, OnError: func(err error) {
		if place := r.discardingCaller(); place != "" {
			ignored = fmt.Errorf("%s: %s ignores the error %q.\nReturn or handle it", r.command(i), place, err)
		}
	}}
	m.SetAudit(audit)
	defer m.SetAudit(nil)
	err := r.apply(i+1, nil)
	if audit.QueriedAdded.Load() && !r.requests[i].IsRead {
		r.queries = append(r.queries, i)
	}

	removed, _ := audit.QueriedRemoved.Load().(*typed.Declaration)
	switch {
	case err != nil:
		return err
	case audit.ModifiedScanned:
		return fmt.Errorf("%s modifies a row that Scan has yielded, which a rollback would miss.\nCall Get, and modify its result", r.command(i))
	case r.exempts(declaredName(r.requests[i])):
		return nil
	case removed != nil:
		return r.pedantic("removed index", fmt.Errorf("%s queries the %s, which always fails from version %d.\n"+
			"Query another index from that version, or call smtest.Exempt", r.command(i), removed.Name, removed.Until))
	case ignored == nil && audit.Copied >= max(copiedRowsMin, copiesPerChange*audit.Changed):
		return r.pedantic("copied rows", fmt.Errorf("%s copies the slices, maps and pointers of %d rows for a rollback, and changes %d.\n"+
			"Loop with Scan over a Map, read fewer events of a Feed in one write, or call smtest.Exempt",
			r.command(i), audit.Copied, audit.Changed))
	}
	return r.pedantic("ignored error", ignored)
}

// discardingCaller returns the place of the running call of Put or of a query if the service discards its error, and otherwise "".
func (s *subject) discardingCaller() string {
	callers := make([]uintptr, 16)
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers)])
	method := ""
	for frame, more := frames.Next(); more; frame, more = frames.Next() {
		if strings.HasPrefix(frame.Function, reflect.TypeFor[statemachine.Key]().PkgPath()+".") {
			method = strings.TrimPrefix(path.Ext(frame.Function), ".")
		} else if method != "" {
			return s.source().DiscardedError(method, frame.File, frame.Line)
		}
	}
	return ""
}

// checkOpenBuilds repeats some of the given requests, which have queried an added index, while that index is incomplete. The small
// tables of a test are otherwise indexed at once. It prefers late requests, whose state has more rows.
func (c *check) checkOpenBuilds(queries []int) error {
	tries := map[string]int{}
	for _, i := range slices.Backward(queries) {
		name := cmp.Or(declaredName(c.requests[i]), c.eventName(c.requests[i]))
		tries[name]++
		if tries[name] > heldPerCommand || c.exempts(name) {
			continue
		}
		if err := c.inMemory(func(r *replica) error { return r.applyDuringBuild(i) }); err != nil {
			return c.pedantic("index build", fmt.Errorf("while queries of an added index fail with ErrIndexing, %w", err))
		}
	}
	return nil
}

// applyDuringBuild requires that request i either fails and changes nothing, or has its usual result. r must be new.
func (r *replica) applyDuringBuild(i int) error {
	usual, err := r.copyOf(firstCopy.name)
	if err != nil {
		return err
	}
	r.name, r.holdsBuilds = "a replica", true
	if err := cmp.Or(r.apply(i, nil), usual.apply(i, nil)); err != nil {
		return err
	}
	request := r.requests[i]
	// The handler of a timer or an effect cannot fail, so it may postpone its work.
	mayPostpone := !contract.IsUpgrade(request.Command) && (r.wakesAt(r.times[i]) || r.isEvent(request))
	if err := r.applyAudited(i); err != nil || mayPostpone {
		return err
	}
	if typed.ErrorCode(r.answers[i]) == typed.IndexingCode {
		request = statemachine.Request{Command: typed.Tick()} // does only the background work of a log entry
	}
	response, err := usual.execute(request, r.meta(i))
	if err != nil {
		return err
	}
	respondsDifferently := response != nil && !bytes.Equal(response, r.answers[i])
	if respondsDifferently || r.compare(usual) != nil {
		return fmt.Errorf("%s neither has its usual result nor returns that error without a change.\n"+
			"Return the error first, scan the table instead, or call smtest.Exempt", r.command(i))
	}
	return nil
}
