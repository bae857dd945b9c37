package main

// search holds the options of LPOS.
type search struct {
	rank      int64 // 1-based first match to return; negative searches from the tail
	count     int64 // number of matches to return; 0 means all, -1 a single match as a scalar
	lengthMax int64 // maximum number of elements to compare; 0 means all
}

func (r *request) search() (s search, err error) {
	s = search{rank: 1, count: -1}
	for i := 2; i < r.Len(); i += 2 {
		if i+1 == r.Len() {
			return s, errSyntax
		}
		n, ok := parseInteger(r.Arg(i + 1))
		switch option := keyword(r.Arg(i)); {
		case option == "rank":
			s.rank = n
			if !ok {
				return s, errNotInteger
			}
			if n == 0 {
				return s, errRankZero
			}
		case option == "count":
			if s.count = n; !ok || n < 0 {
				return s, errCount
			}
		case option == "maxlen":
			if s.lengthMax = n; !ok || n < 0 {
				return s, errMaxLength
			}
		default:
			return s, errSyntax
		}
	}
	return s, nil
}

func findItem(r *request) (any, error) {
	s, err := r.search()
	if err != nil {
		return nil, err
	}
	l, err := find[*list](r, r.Arg(0))
	if err != nil {
		return nil, err
	}
	found := s.in(l, r.Arg(1))
	if len(found) > answerItemsMax {
		return nil, errTooMuch
	}
	if s.count >= 0 {
		return found, nil
	}
	if len(found) == 0 {
		return nil, nil
	}
	return found[0], nil
}

// in returns the indexes of the elements equal to text. It stops once they exceed the response limit.
func (s search) in(l *list, text string) []any {
	found := []any{}
	skip, looked := magnitude(s.rank)-1, int64(0)
	look := func(_ int64, item string) bool {
		i := looked
		looked++
		if item == text {
			if s.rank < 0 {
				i = int64(l.size()) - looked
			}
			if skip--; skip < 0 {
				found = append(found, i)
			}
		}
		isEnough := s.count != 0 && int64(len(found)) >= max(s.count, 1) || len(found) > answerItemsMax
		return !isEnough && looked != s.lengthMax
	}
	if s.rank < 0 {
		l.items.Reverse(look)
	} else {
		l.items.Scan(look)
	}
	return found
}
