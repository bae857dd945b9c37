package pubsub

import "context"

// Matches reports whether text matches a Redis glob pattern: * matches any string, ? any byte, [a-c_] and [^a-c] a byte class, and
// a backslash escapes the next byte. It backtracks only to the last *, so it takes O(len(pattern) * len(text)) time.
func Matches(pattern, text string) bool { return matches(context.Background(), pattern, text) }

// matches is like Matches, but returns false early if ctx is done.
func matches(ctx context.Context, pattern, text string) bool {
	p, t := 0, 0
	star, starText := -1, 0 // position of the last *, and the end of the text that it matches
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

// matchesByte matches b against the first element of pattern, and returns that element's length.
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
