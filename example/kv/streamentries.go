package main

import (
	"errors"
	"math"
	"strings"

	"github.com/connectraft/connect/server"
)

var (
	errZeroID         = errors.New("ERR The ID specified in XADD must be greater than 0-0")
	errOldID          = errors.New("ERR The ID specified in XADD is equal or smaller than the target stream top item")
	errNoIDsLeft      = errors.New("ERR The stream has exhausted the last possible ID, unable to add more items")
	errLargeEntry     = errors.New("ERR the entry would not fit into an answer of 32 MiB and 1048576 elements, split it")
	errAddedNegative  = errors.New("entries_added must be positive")
	errAddedTooFew    = errors.New("ERR The entries_added specified in XSETID is smaller than the target stream length")
	errBelowDeleted   = errors.New("ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id")
	errBelowLastEntry = errors.New("ERR The ID specified in XSETID is smaller than the target stream top item")
)

var streamCommands = []command{
	write("xadd key [NOMKSTREAM] [MAXLEN|MINID [=|~] threshold [LIMIT count]] *|id field value [field value...]", addEntry),
	write("xdel key id...", removeEntries),
	write("xtrim key MAXLEN|MINID [=|~] threshold [LIMIT count]", trimStream),
	write("xsetid key id [ENTRIESADDED count] [MAXDELETEDID id]", setLastID),
	read("xlen key", onKey(streamLength)),
	read("xrange key start end [COUNT count]", entriesBetween(false)),
	read("xrevrange key end start [COUNT count]", entriesBetween(true)),
	blockingWrite("xreadgroup GROUP group consumer [COUNT count] [BLOCK milliseconds] [NOACK] STREAMS key... id...", readStreams),
	blockingRead("xread [COUNT count] [BLOCK milliseconds] STREAMS key... id...", readStreams),
}

// xaddArgs holds the arguments of XADD.
type xaddArgs struct {
	trimOptions
	mustExist bool

	id                   streamID
	hasTime, hasSequence bool // false if that part of the ID is *
	firstField           int
}

func (r *request) parseXAddArgs() (a xaddArgs, err error) {
	i := 1
	for consumed := 1; consumed > 0 && i < r.Len(); i += consumed {
		if consumed, err = a.parseOption(r, i); err != nil {
			return a, err
		}
		if consumed == 0 && strings.EqualFold(r.Arg(i), "nomkstream") {
			a.mustExist, consumed = true, 1
		}
	}
	if a.firstField = i + 1; i < r.Len() && r.Arg(i) != "*" {
		text, isOpen := strings.CutSuffix(r.Arg(i), "-*")
		if isOpen {
			text += "-0"
		}
		a.hasTime, a.hasSequence = true, !isOpen
		if a.id, err = parseID(text, 0); err != nil {
			return a, err
		}
	}
	if err := a.check(false); err != nil {
		return a, err
	}
	switch fields := r.Len() - a.firstField; {
	case fields < 2 || fields%2 == 1:
		return a, errArity(r.Name())
	case a.hasSequence && a.id == lowestID:
		return a, errZeroID
	}
	return a, nil
}

// idAfter returns the ID for the new entry, given the stream's last ID.
func (a *xaddArgs) idAfter(last streamID, now int64) (streamID, error) {
	id := a.id
	switch {
	case last == highestID:
		return id, errNoIDsLeft
	case !a.hasTime:
		if id.millis = uint64(max(now, 0)); id.millis <= last.millis {
			id = last.next()
		}
	case !a.hasSequence && id.millis == last.millis:
		id.sequence = last.sequence + 1 // an overflow wraps to 0 and is rejected below
	}
	if !last.isBefore(id) {
		return id, errOldID
	}
	return id, nil
}

func addEntry(r *request) (any, error) {
	a, err := r.parseXAddArgs()
	if err != nil {
		return nil, err
	}
	s, err := findForWrite[*stream](r, r.Arg(0))
	if err != nil || a.mustExist && !s.exists {
		return nil, err
	}
	e := entry{fields: make([]string, r.Len()-a.firstField)}
	if e.id, err = a.idAfter(s.lastID, r.now); err != nil {
		return nil, err
	}
	for i := range e.fields {
		e.fields[i] = r.Arg(a.firstField + i)
	}
	if budget := newWriteBudget(); !budget.takeEntry(e) { // an undeliverable entry would block consumers
		return nil, errLargeEntry
	}
	s.exists = true
	s.add(e)
	r.countRemoved(s.trim(a.trimOptions))
	r.save(r.Arg(0), s)
	return e.id.String(), nil
}

func removeEntries(r *request) (any, error) {
	s, err := findForWrite[*stream](r, r.Arg(0))
	if err != nil || !s.exists {
		return 0, err
	}
	ids, err := r.parseIDs(1)
	if err != nil {
		return nil, err
	}
	before := s.length
	for _, id := range ids {
		if s.remove(id) && s.lastDeleted.isBefore(id) {
			s.lastDeleted = id
		}
	}
	if s.length < before {
		r.save(r.Arg(0), s)
	}
	return before - s.length, nil
}

func setLastID(r *request) (any, error) {
	id, err := parseID(r.Arg(1), 0)
	added, deleted := int64(-1), lowestID
	for i := 2; i < r.Len() && err == nil; i += 2 {
		switch r.optionWithValue(i) {
		case "entriesadded":
			added, err = parseAtLeast(r.Arg(i+1), 0, errAddedNegative)
		case "maxdeletedid":
			if deleted, err = parseID(r.Arg(i+1), 0); id.isBefore(deleted) {
				err = errBelowDeleted
			}
		default:
			err = errSyntax
		}
	}
	if err != nil {
		return nil, err
	}
	s, err := findForWrite[*stream](r, r.Arg(0))
	switch {
	case err != nil:
		return nil, err
	case !s.exists:
		return nil, errNoKey
	case s.hasAfter(id):
		return nil, errBelowLastEntry
	case added >= 0 && added < int64(s.length):
		return nil, errAddedTooFew
	}
	if s.lastID = id; added >= 0 {
		s.added = added
	}
	if deleted != lowestID {
		s.lastDeleted = deleted
	}
	return okResponse, nil
}

// optionWithValue returns argument i in lowercase, or "" if no value follows it.
func (r *request) optionWithValue(i int) string {
	if i+1 >= r.Len() {
		return ""
	}
	return keyword(r.Arg(i))
}

func streamLength(_ *request, s *stream) (any, error) {
	return s.length, nil
}

func entriesBetween(isReversed bool) func(*request) (any, error) {
	return func(r *request) (any, error) {
		ids, err := parseRange(r.Arg(1+boolToInt(isReversed)), r.Arg(2-boolToInt(isReversed)))
		count := int64(math.MaxInt64)
		for i := 3; i < r.Len() && err == nil; i += 2 {
			if r.optionWithValue(i) != "count" {
				return nil, errSyntax
			}
			count, err = parseAtLeast(r.Arg(i+1), 0, nil)
		}
		if err != nil {
			return nil, err
		}
		s, err := find[*stream](r, r.Arg(0))
		if err != nil {
			return nil, err
		}
		if s.exists && count == 0 {
			return server.NullArray, nil
		}
		budget := newReadBudget()
		return budget.result(s.list(ids, isReversed, count, &budget))
	}
}

// list returns up to count entries in ids, stopping early if the budget is exhausted.
func (s *stream) list(ids idRange, isReversed bool, count int64, budget *responseBudget) []any {
	items := []any{}
	s.each(ids, isReversed, func(e entry) bool {
		if !budget.takeEntry(e) {
			return false
		}
		items = append(items, e.response())
		return int64(len(items)) < count
	})
	return items
}

// response returns the entry's ID and fields. The fields of a deleted entry are null.
func (e entry) response() any {
	if e.fields == nil {
		return []any{e.id.String(), server.NullArray}
	}
	return []any{e.id.String(), e.fields}
}
