package main

import (
	"errors"
	"strings"

	"github.com/connectraft/connect/server"
)

var errNoCount = errors.New("count should be greater than 0")

var listEndCommands = []command{
	write("lpush key element...", push(left, false)),
	write("rpush key element...", push(right, false)),
	write("lpushx key element...", push(left, true)),
	write("rpushx key element...", push(right, true)),
	write("lpop key [count]", pop(left)),
	write("rpop key [count]", pop(right)),
	write("lmove source destination LEFT|RIGHT LEFT|RIGHT", moveItem),
	write("rpoplpush source destination", func(r *request) (any, error) { return r.moveItem(right, left) }),
	write("lmpop numkeys key... LEFT|RIGHT [COUNT count]", nonBlockingPop(parseLMPop)),
}

func push(at end, mustExist bool) func(*request) (any, error) {
	return func(r *request) (any, error) {
		l, err := findForWrite[*list](r, r.Arg(0))
		if err != nil || mustExist && l.size() == 0 {
			return 0, err
		}
		for i := 1; i < r.Len(); i++ {
			l.push(at, r.Arg(i))
		}
		r.save(r.Arg(0), l)
		return l.size(), nil
	}
}

func pop(at end) func(*request) (any, error) {
	return func(r *request) (any, error) {
		if r.Len() > 2 {
			return nil, errArity(r.Name())
		}
		count, err := r.optionalCount()
		if err != nil {
			return nil, err
		}
		l, err := findForWrite[*list](r, r.Arg(0))
		switch {
		case err != nil:
			return nil, err
		case l.size() == 0 && r.Len() == 1:
			return nil, nil
		case l.size() == 0:
			return server.NullArray, nil
		case r.Len() == 1:
			text, _ := l.pop(at)
			r.save(r.Arg(0), l)
			return text, nil
		}
		return r.popItems(r.Arg(0), l, at, count)
	}
}

// popItems removes up to count elements from one end of a list. It removes nothing if the response would be too large.
func (r *request) popItems(key string, l *list, at end, count int64) (any, error) {
	popped := int(min(count, int64(l.size())))
	var all arrayBuilder
	for i := range popped {
		if at == right {
			i = l.size() - 1 - i
		}
		if !all.add(l.at(i)) {
			break
		}
	}
	if err := all.checkPopped(); err != nil {
		return nil, err
	}
	for range popped {
		l.pop(at)
	}
	r.save(key, l)
	return all.result()
}

func (r *request) parseEnd(arg int) (end, error) {
	switch keyword(r.Arg(arg)) {
	case "left":
		return left, nil
	case "right":
		return right, nil
	}
	return left, errSyntax
}

type moveEnds struct{ from, to end }

func (r *request) parseMoveEnds() (m moveEnds, err error) {
	if m.from, err = r.parseEnd(2); err == nil {
		m.to, err = r.parseEnd(3)
	}
	return m, err
}

func moveItem(r *request) (any, error) {
	m, err := r.parseMoveEnds()
	if err != nil {
		return nil, err
	}
	return r.moveItem(m.from, m.to)
}

func (r *request) moveItem(from, to end) (any, error) {
	_, source, err := firstExisting[*list](r, 0, 1)
	if source == nil { // Redis does not check the destination if the source is missing
		return nil, err
	}
	target, err := findForWrite[*list](r, r.Arg(1))
	if err != nil {
		return nil, err
	}
	text, _ := source.pop(from)
	target.push(to, text)
	r.save(r.Arg(1), target)
	if source != target {
		r.save(r.Arg(0), source)
	}
	return text, nil
}

// multiPop is a parsed LMPOP or ZMPOP command.
type multiPop struct {
	first, end int                 // the keys are arguments [first, end)
	take       func() (any, error) // performs the pop; returns nil if none of the keys exists
}

func nonBlockingPop(parse func(r *request, from int) (multiPop, error)) func(*request) (any, error) {
	return func(r *request) (any, error) {
		p, err := parse(r, 0)
		if err != nil {
			return nil, err
		}
		if found, err := p.take(); found != nil || err != nil {
			return found, err
		}
		return server.NullArray, nil
	}
}

// parsePopKeys parses the numkeys argument at index from. At least one more argument must follow the keys.
func (r *request) parsePopKeys(from int) (multiPop, error) {
	keys, err := r.keyCount(from)
	if err == errKeyCount || err == nil && r.Len() < from+keys+2 {
		err = errSyntax
	}
	return multiPop{first: from + 1, end: from + 1 + keys}, err
}

// parseLMPop parses LMPOP, whose numkeys argument is at index from. The pop uses the first list that exists.
func parseLMPop(r *request, from int) (multiPop, error) {
	p, err := r.parsePopKeys(from)
	if err != nil {
		return p, err
	}
	at, err := r.parseEnd(p.end)
	if err != nil {
		return p, err
	}
	count, err := r.parsePopCount(p.end + 1)
	p.take = func() (any, error) {
		key, l, err := firstExisting[*list](r, p.first, p.end)
		if l == nil {
			return nil, err
		}
		items, err := r.popItems(key, l, at, count)
		return []any{key, items}, err
	}
	return p, err
}

// parsePopCount parses the optional COUNT of LMPOP and ZMPOP at argument i.
func (r *request) parsePopCount(i int) (count int64, err error) {
	if r.Len() == i {
		return 1, nil
	}
	if r.Len() < i+2 || !strings.EqualFold(r.Arg(i), "count") {
		return 0, errSyntax
	}
	count, ok := parseInteger(r.Arg(i + 1))
	if !ok || count <= 0 {
		return 0, errNoCount
	}
	if r.Len() > i+2 {
		return 0, errSyntax
	}
	return count, nil
}
