package pubsub

import "context"

// Matches reports whether a text fits a pattern of Redis: * is any text, ? any byte, [a-c_] and [^a-c] one byte of a
// class or not of it, and a backslash takes a special byte as it is. After a mismatch only the last * is extended, so
// the time grows with the product of both lengths at most.
func Matches(pattern, text string) bool { return matches(context.Background(), pattern, text) }

// matches is Matches, but gives up and reports false if ctx ends.
func matches(ctx context.Context, pattern, text string) bool {
	p, t := 0, 0
	star, starText := -1, 0 // where the last * is, and the first byte of text after what it stands for
	for t < len(text) {
		if p < len(pattern) {
			if pattern[p] == '*' {
				star, starText = p, t
				p++
				continue
			}
			if ok, size := matchesByte(pattern[p:], text[t]); ok {
				p, t = p+size, t+1
				continue
			}
		}
		if star < 0 || starText%64 == 63 && ctx.Err() != nil {
			return false
		}
		starText++
		p, t = star+1, starText
	}
	for p < len(pattern) && pattern[p] == '*' {
		p++
	}
	return p == len(pattern)
}

// matchesByte compares a byte with the first element of a pattern, which has size bytes.
func matchesByte(pattern string, b byte) (ok bool, size int) {
	switch {
	case pattern[0] == '?':
		return true, 1
	case pattern[0] == '[':
		return matchesClass(pattern, b)
	case pattern[0] == '\\' && len(pattern) > 1:
		return pattern[1] == b, 2
	}
	return pattern[0] == b, 1
}

func matchesClass(pattern string, b byte) (ok bool, size int) {
	i := 1
	isNegated := i < len(pattern) && pattern[i] == '^'
	if isNegated {
		i++
	}
	found := false
	for ; i < len(pattern) && pattern[i] != ']'; i++ {
		low, high := pattern[i], pattern[i]
		switch {
		case low == '\\' && i+1 < len(pattern):
			i++
			low, high = pattern[i], pattern[i]
		case i+2 < len(pattern) && pattern[i+1] == '-':
			low, high = min(low, pattern[i+2]), max(low, pattern[i+2])
			i += 2
		}
		found = found || low <= b && b <= high
	}
	return found != isNegated, min(i+1, len(pattern))
}
