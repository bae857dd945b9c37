package main

import "strings"

var sortedPopCommands = []command{
	write("zpopmin key [count]", popScored(false)),
	write("zpopmax key [count]", popScored(true)),
	write("zmpop numkeys key... MIN|MAX [COUNT count]", nonBlockingPop(parseZMPop)),
}

func popScored(isHighest bool) func(*request) (any, error) {
	return func(r *request) (any, error) {
		count, err := r.optionalCount()
		if err != nil {
			return nil, err
		}
		s, err := findForWrite[*sortedSet](r, r.Arg(0))
		if err != nil {
			return nil, err
		}
		popped, err := r.popScored(r.Arg(0), s, isHighest, count)
		if err != nil {
			return nil, err
		}
		if r.Len() == 2 {
			return popped.asPairs()
		}
		return popped.result()
	}
}

// popScored removes up to count members with the lowest or highest scores. It removes nothing if the response would be too large.
func (r *request) popScored(key string, s *sortedSet, isHighest bool, count int64) (popped arrayBuilder, err error) {
	part := ranks{0, int(min(count, int64(s.size())))}
	if isHighest {
		part = ranks{s.size() - part.to, s.size()}
	}
	s.each(part, isHighest, func(e scored) bool { return popped.addScored(e, true) })
	if err := popped.checkPopped(); err != nil {
		return popped, err
	}
	for i := 0; i < len(popped.items); i += 2 {
		s.remove(popped.items[i].(string))
	}
	r.save(key, s)
	return popped, nil
}

// parseZMPop parses ZMPOP, whose numkeys argument is at index from. The pop uses the first sorted set that exists.
func parseZMPop(r *request, from int) (multiPop, error) {
	p, err := r.parsePopKeys(from)
	if err != nil {
		return p, err
	}
	isHighest := strings.EqualFold(r.Arg(p.end), "max")
	if !isHighest && !strings.EqualFold(r.Arg(p.end), "min") {
		return p, errSyntax
	}
	count, err := r.parsePopCount(p.end + 1)
	p.take = func() (any, error) {
		key, s, err := firstExisting[*sortedSet](r, p.first, p.end)
		if s == nil {
			return nil, err
		}
		popped, err := r.popScored(key, s, isHighest, count)
		if err != nil {
			return nil, err
		}
		pairs := []any{}
		for i := 0; i < len(popped.items); i += 2 {
			pairs = append(pairs, []any{popped.items[i], popped.items[i+1]})
		}
		return []any{key, pairs}, nil
	}
	return p, err
}
