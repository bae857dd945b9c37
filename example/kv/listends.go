package main

import (
	"errors"
	"strings"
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
	write("lmpop numkeys key... LEFT|RIGHT [COUNT count]", popFirst),
}

func push(at end, onlyIfThere bool) func(*request) (any, error) {
	return func(r *request) (any, error) {
		l, err := change[*list](r, r.Arg(0))
		if err != nil || onlyIfThere && l.size() == 0 {
			return 0, err
		}
		for i := 1; i < r.Len(); i++ {
			l.push(at, r.Arg(i))
		}
		r.keep(r.Arg(0), l)
		return l.size(), nil
	}
}

func pop(at end) func(*request) (any, error) {
	return func(r *request) (any, error) {
		if r.Len() > 2 {
			return nil, errArity(r.Name())
		}
		count := int64(1)
		if r.Len() == 2 {
			var ok bool
			if count, ok = parseInteger(r.Arg(1)); !ok || count < 0 {
				return nil, errNotPositive
			}
		}
		l, err := change[*list](r, r.Arg(0))
		if err != nil || l.size() == 0 {
			return nil, err
		}
		if r.Len() == 1 {
			text, _ := l.pop(at)
			r.keep(r.Arg(0), l)
			return text, nil
		}
		return r.popItems(r.Arg(0), l, at, count)
	}
}

// popItems removes up to count elements from an end of a list, unless they are too much for an answer.
func (r *request) popItems(key string, l *list, at end, count int64) (any, error) {
	popped := int(min(count, int64(l.size())))
	var all answer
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
	r.keep(key, l)
	return all.result()
}

// endOf returns the end of a list that an argument names.
func (r *request) endOf(arg int) (end, error) {
	switch strings.ToLower(r.Arg(arg)) {
	case "left":
		return left, nil
	case "right":
		return right, nil
	}
	return left, errSyntax
}

func moveItem(r *request) (any, error) {
	from, err := r.endOf(2)
	if err != nil {
		return nil, err
	}
	to, err := r.endOf(3)
	if err != nil {
		return nil, err
	}
	return r.moveItem(from, to)
}

func (r *request) moveItem(from, to end) (any, error) {
	source, err := change[*list](r, r.Arg(0))
	if err != nil || source.size() == 0 { // Redis does not look at the other key then
		return nil, err
	}
	target, err := change[*list](r, r.Arg(1))
	if err != nil {
		return nil, err
	}
	text, _ := source.pop(from)
	target.push(to, text)
	r.keep(r.Arg(1), target)
	if source != target {
		r.keep(r.Arg(0), source)
	}
	return text, nil
}

// popFirst is LMPOP: it takes elements from the first list that is there.
func popFirst(r *request) (any, error) {
	keys, err := r.keyCount(0)
	if err == errFewKeys || err == nil && r.Len() < keys+2 {
		return nil, errSyntax
	}
	if err != nil {
		return nil, err
	}
	at, err := r.endOf(keys + 1)
	if err != nil {
		return nil, err
	}
	count, err := r.popCount(keys + 2)
	if err != nil {
		return nil, err
	}
	for i := 1; i <= keys; i++ {
		l, err := change[*list](r, r.Arg(i))
		if err != nil {
			return nil, err
		}
		if l.size() > 0 {
			items, err := r.popItems(r.Arg(i), l, at, count)
			return []any{r.Arg(i), items}, err
		}
	}
	return nil, nil
}

// popCount reads the option COUNT of LMPOP and ZMPOP from an argument on.
func (r *request) popCount(i int) (count int64, err error) {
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
