package lualib

// A byteSet is a bitmap of byte values.
type byteSet [4]uint64

// Pattern character classes, as in the C locale.
var (
	digits    = byteRanges("09")
	hexDigits = byteRanges("09afAF")
	wordBytes = byteRanges("09azAZ__")
	classes   = map[byte]byteSet{
		'a': byteRanges("azAZ"), 'c': byteRanges("\x00\x1f\x7f\x7f"), 'd': digits, 'l': byteRanges("az"), 'p': byteRanges("!/:@[`{~"),
		's': byteRanges("\t\r  "), 'u': byteRanges("AZ"), 'w': byteRanges("09azAZ"), 'x': hexDigits, 'z': byteRanges("\x00\x00"),
	}
)

// byteRanges builds a set from pairs of bytes, each an inclusive range.
func byteRanges(ends string) (s byteSet) {
	for i := 0; i < len(ends); i += 2 {
		for c := int(ends[i]); c <= int(ends[i+1]); c++ {
			s[c/64] |= 1 << (c % 64)
		}
	}
	return s
}

func singleByte(c byte) (s byteSet) {
	s[c/64] = 1 << (c % 64)
	return s
}

// escaped returns the set matched by c after a % in a pattern.
func escaped(c byte) byteSet {
	class, ok := classes[lower(c)]
	switch {
	case !ok:
		return singleByte(c)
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
