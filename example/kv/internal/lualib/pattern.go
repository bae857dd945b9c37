package lualib

import "strings"

const (
	maxCaptures = 32
	itemBytes   = 64 // memory charged per pattern item or backtracking point
)

// A pattern is a compiled Lua pattern. Lua has no alternation or repeated groups, so captures are resolved at compile time.
type pattern struct {
	items       []item
	captures    []captureKind
	syntaxError string // error message if the last item is malformed
}

type captureKind uint8

const (
	unfinished captureKind = iota
	substring
	position
)

type item struct {
	kind        itemKind
	capture     uint8
	left, right byte // delimiters of %b
	set         byteSet
}

type itemKind uint8

const (
	single        itemKind = iota // x
	optional                      // x?
	greedy                        // x*; x+ is compiled as xx*
	lazy                          // x-
	captureStart                  // (
	captureEnd                    // )
	backReference                 // %1
	balanced                      // %b()
	frontier                      // %f[x]
	endAnchor                     // $
	malformed                     // raises an error only if matching reaches it
)

// compile parses a pattern and caches it, so a script is charged once per distinct pattern.
func (c call) compile(text string) *pattern {
	text = c.cutAtNUL(text)
	if p, ok := c.patterns[text]; ok {
		return p
	}
	c.spend(16*int64(len(text)), fieldBytes+itemBytes*int64(len(text)))
	p := &pattern{items: make([]item, 0, len(text))}
	for rest := text; rest != "" && p.syntaxError == ""; {
		rest = p.parseItem(rest)
	}
	if c.patterns == nil {
		c.patterns = make(map[string]*pattern)
	}
	c.patterns[text] = p
	return p
}

func (p *pattern) parseItem(s string) string {
	switch {
	case s[0] == '(':
		return p.parseOpening(s[1:])
	case s[0] == ')':
		for i := len(p.captures) - 1; i >= 0; i-- {
			if p.captures[i] == unfinished {
				p.captures[i] = substring
				return p.add(item{kind: captureEnd, capture: uint8(i)}, s[1:])
			}
		}
		return p.reject("invalid pattern capture")
	case s == "$":
		return p.add(item{kind: endAnchor}, "")
	case strings.HasPrefix(s, "%b"):
		if len(s) < 4 {
			return p.reject("unbalanced pattern")
		}
		return p.add(item{kind: balanced, left: s[2], right: s[3]}, s[4:])
	case strings.HasPrefix(s, "%f"):
		if !strings.HasPrefix(s, "%f[") {
			return p.reject("missing '[' after '%f' in pattern")
		}
		set, rest := p.parseSet(s[2:])
		return p.add(item{kind: frontier, set: set}, rest)
	case len(s) > 1 && s[0] == '%' && digits.has(s[1]):
		i := s[1] - '1'
		if int(i) >= len(p.captures) || p.captures[i] == unfinished {
			return p.reject("invalid capture index")
		}
		return p.add(item{kind: backReference, capture: i}, s[2:])
	}
	set, rest := p.parseSet(s)
	switch rest[:min(1, len(rest))] {
	case "?":
		return p.add(item{kind: optional, set: set}, rest[1:])
	case "-":
		return p.add(item{kind: lazy, set: set}, rest[1:])
	case "+":
		p.add(item{kind: single, set: set}, "")
		fallthrough
	case "*":
		return p.add(item{kind: greedy, set: set}, rest[1:])
	}
	return p.add(item{kind: single, set: set}, rest)
}

func (p *pattern) parseOpening(s string) string {
	if len(p.captures) == maxCaptures {
		return p.reject("too many captures")
	}
	kind := unfinished
	if rest, ok := strings.CutPrefix(s, ")"); ok {
		kind, s = position, rest
	}
	p.captures = append(p.captures, kind)
	return p.add(item{kind: captureStart, capture: uint8(len(p.captures) - 1)}, s)
}

// parseSet parses the character class at the start of s.
func (p *pattern) parseSet(s string) (set byteSet, rest string) {
	switch {
	case s[0] == '.':
		return set.inverse(), s[1:]
	case s == "%":
		return set, p.reject("malformed pattern (ends with '%')")
	case s[0] == '%':
		return escaped(s[1]), s[2:]
	case s[0] != '[':
		return singleByte(s[0]), s[1:]
	}
	s, negated := strings.CutPrefix(s[1:], "^")
	end := 0
	for ; end < len(s) && (end == 0 || s[end] != ']'); end++ {
		if s[end] == '%' {
			end++
		}
	}
	if end >= len(s) {
		return set, p.reject("malformed pattern (missing ']')")
	}
	for i := 0; i < end; i++ {
		switch {
		case s[i] == '%':
			i++
			set.add(escaped(s[i]))
		case i+2 < end && s[i+1] == '-':
			set.add(byteRanges(string([]byte{s[i], s[i+2]})))
			i += 2
		default:
			set.add(singleByte(s[i]))
		}
	}
	if negated {
		set = set.inverse()
	}
	return set, s[end+1:]
}

func (p *pattern) add(it item, rest string) string {
	p.items = append(p.items, it)
	return rest
}

func (p *pattern) reject(syntaxError string) string {
	p.syntaxError = syntaxError
	return p.add(item{kind: malformed}, "")
}
