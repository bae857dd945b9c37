package main

// lposOptions holds the options of LPOS.
type lposOptions struct {
	rank      int64 // 1-based first match to return; negative searches from the tail
	count     int64 // number of matches to return; 0 means all, -1 a single match as a scalar
	lengthMax int64 // maximum number of elements to compare; 0 means all
}

func (r *request) parseLPosOptions() (s lposOptions, err error) {
	s = lposOptions{rank: 1, count: -1}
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
	s, err := r.parseLPosOptions()
	if err != nil {
		return nil, err
	}
	l, err := find[*list](r, r.Arg(0))
	if err != nil {
		return nil, err
	}
	found := s.find(l, r.Arg(1))
	if len(found) > responseItemsMax {
		return nil, errResponseTooLarge
	}
	if s.count >= 0 {
		return found, nil
	}
	if len(found) == 0 {
		return nil, nil
	}
	return found[0], nil
}

// find returns the indexes of the elements equal to text. It stops once they exceed the response limit.
func (s lposOptions) find(l *list, text string) []any {
	found := []any{}
	skip, visited := magnitude(s.rank)-1, int64(0)
	visit := func(_ int64, item string) bool {
		i := visited
		visited++
		if item == text {
			if s.rank < 0 {
				i = int64(l.size()) - visited
			}
			if skip--; skip < 0 {
				found = append(found, i)
			}
		}
		isDone := s.count != 0 && int64(len(found)) >= max(s.count, 1) || len(found) > responseItemsMax
		return !isDone && visited != s.lengthMax
	}
	if s.rank < 0 {
		l.items.Reverse(visit)
	} else {
		l.items.Scan(visit)
	}
	return found
}
