package lualib

// A byteSet is a bitmap of byte values.
type byteSet [4]uint64

// Pattern character classes, as in the C locale.
var (
	digits    = spans("09")
	hexDigits = spans("09afAF")
	wordBytes = spans("09azAZ__")
	classes   = map[byte]byteSet{
		'a': spans("azAZ"), 'c': spans("\x00\x1f\x7f\x7f"), 'd': digits, 'l': spans("az"), 'p': spans("!/:@[`{~"),
		's': spans("\t\r  "), 'u': spans("AZ"), 'w': spans("09azAZ"), 'x': hexDigits, 'z': spans("\x00\x00"),
	}
)

// spans builds a set from pairs of bytes, each an inclusive range.
func spans(ends string) (s byteSet) {
	for i := 0; i < len(ends); i += 2 {
		for c := int(ends[i]); c <= int(ends[i+1]); c++ {
			s[c/64] |= 1 << (c % 64)
		}
	}
	return s
}

func only(c byte) (s byteSet) {
	s[c/64] = 1 << (c % 64)
	return s
}

// escaped returns the set matched by c after a % in a pattern.
func escaped(c byte) byteSet {
	class, ok := classes[lower(c)]
	switch {
	case !ok:
		return only(c)
	case c != lower(c):
		return class.inverse()
	}
	return class
}

func (s *byteSet) has(c byte) bool { return s[c/64]&(1<<(c%64)) != 0 }

func (s *byteSet) add(other byteSet) {
	for i := range s {
		s[i] |= other[i]
	}
}

func (s *byteSet) inverse() byteSet { return byteSet{^s[0], ^s[1], ^s[2], ^s[3]} }

func lower(c byte) byte {
	if 'A' <= c && c <= 'Z' {
		return c - 'A' + 'a'
	}
	return c
}

func upper(c byte) byte {
	if 'a' <= c && c <= 'z' {
		return c - 'a' + 'A'
	}
	return c
}
