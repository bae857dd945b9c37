package main

import "errors"

var (
	errIndex    = errors.New("index out of range")
	errRankZero = errors.New("ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... " +
		"or use negative to start from the end of the list")
	errCount     = errors.New("ERR COUNT can't be negative")
	errMaxLength = errors.New("ERR MAXLEN can't be negative")
)

var listCommands = []command{
	write("lset key index element", setItem),
	write("linsert key BEFORE|AFTER pivot element", insertItem),
	write("lrem key count element", removeItems),
	write("ltrim key start stop", trimList),
	read("llen key", onKey(sizeOf[*list])),
	read("lindex key index", getItem),
	read("lrange key start stop", getItems),
	read("lpos key element [RANK rank] [COUNT count] [MAXLEN length]", findItem),
}

// parseIndex parses an argument as an index into a list of the given size. ok is false if it is out of range.
func (r *request) parseIndex(arg, size int) (i int, ok bool, err error) {
	n, ok := parseInteger(r.Arg(arg))
	if !ok {
		return 0, false, errNotInteger
	}
	if n < 0 {
		n += int64(size)
	}
	return int(n), 0 <= n && n < int64(size), nil
}

func setItem(r *request) (any, error) {
	l, err := findForWrite[*list](r, r.Arg(0))
	if err != nil {
		return nil, err
	}
	if l.size() == 0 {
		return nil, errNoKey
	}
	i, ok, err := r.parseIndex(1, l.size())
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, errIndex
	}
	l.set(i, r.Arg(2))
	return okResponse, nil
}

func getItem(r *request) (any, error) {
	l, err := find[*list](r, r.Arg(0))
	if err != nil || l.size() == 0 {
		return nil, err
	}
	i, ok, err := r.parseIndex(1, l.size())
	if err != nil || !ok {
		return nil, err
	}
	return l.at(i), nil
}

func getItems(r *request) (any, error) {
	first, last, err := r.parseIndexes(1)
	if err != nil {
		return nil, err
	}
	l, err := find[*list](r, r.Arg(0))
	if err != nil {
		return nil, err
	}
	from, to := clampRange(first, last, l.size())
	var all arrayBuilder
	l.each(from, to, func(_ int, text string) bool { return all.add(text) })
	return all.result()
}

func trimList(r *request) (any, error) {
	first, last, err := r.parseIndexes(1)
	if err != nil {
		return nil, err
	}
	l, err := findForWrite[*list](r, r.Arg(0))
	if err != nil {
		return nil, err
	}
	before := l.size()
	l.trim(clampRange(first, last, before))
	r.countRemoved(before - l.size())
	r.save(r.Arg(0), l)
	return okResponse, nil
}

// insertItem implements LINSERT. It returns -1 if the pivot is not found.
func insertItem(r *request) (any, error) {
	after := 0
	switch keyword(r.Arg(1)) {
	case "before":
	case "after":
		after = 1
	default:
		return nil, errSyntax
	}
	l, err := findForWrite[*list](r, r.Arg(0))
	if err != nil || l.size() == 0 {
		return 0, err
	}
	found, pivot := -1, r.Arg(2)
	l.each(0, l.size(), func(i int, text string) bool {
		r.countWork(compareSteps(pivot))
		if text == pivot {
			found = i
		}
		return found < 0
	})
	if found < 0 {
		return -1, nil
	}
	l.insert(found+after, r.Arg(3))
	return l.size(), nil
}

// removeItems implements LREM. A negative count removes matches from the tail, and 0 removes all matches.
func removeItems(r *request) (any, error) {
	count, ok := parseInteger(r.Arg(1))
	if !ok {
		return nil, errNotInteger
	}
	l, err := findForWrite[*list](r, r.Arg(0))
	if err != nil {
		return nil, err
	}
	limit := magnitude(count)
	var positions []int64
	text := r.Arg(2)
	collect := func(position int64, item string) bool {
		r.countWork(compareSteps(text))
		if item == text {
			positions = append(positions, position)
		}
		return count == 0 || int64(len(positions)) < limit
	}
	if count < 0 {
		l.items.Reverse(collect)
	} else {
		l.items.Scan(collect)
	}
	for _, position := range positions {
		l.items.Delete(position)
		l.countRemoval()
	}
	r.save(r.Arg(0), l)
	return len(positions), nil
}
