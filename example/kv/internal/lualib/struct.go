package lualib

import (
	"math"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

func (l *Libraries) structLibrary(L *lua.LState) *Table {
	return l.library(L, []function{{"pack", structPack}, {"unpack", structUnpack}, {"size", structSize}})
}

const (
	integerOptions = "bBhHlLTiI"
	maxIntegerSize = 32
)

// optionSizes holds the amd64 type sizes, which are used on every architecture.
var optionSizes = [256]int64{'b': 1, 'B': 1, 'h': 2, 'H': 2, 'l': 8, 'L': 8, 'T': 8, 'i': 4, 'I': 4, 'f': 4, 'd': 8, 'x': 1, 'c': 1}

// A layout parses a struct format string, one option at a time.
type layout struct {
	call
	format    string
	bigEndian bool
	alignment int64
}

func (c call) newLayout() layout {
	return layout{call: c, format: c.cutAtNUL(c.text(1)), alignment: 1}
}

// next returns the next option, its size, and the padding needed to align it at offset.
func (l *layout) next(offset int64) (option byte, size, padding int64) {
	l.spend(4, 0)
	option, l.format = l.format[0], l.format[1:]
	size = optionSizes[option]
	switch option {
	case 'c':
		return option, l.count(size), 0
	case 'i', 'I':
		if size = l.count(size); size > maxIntegerSize {
			l.fail("integral size %d is larger than limit of %d", size, maxIntegerSize)
		}
	}
	unit := max(min(size, l.alignment), 1)
	return option, size, (unit - offset&(unit-1)) & (unit - 1)
}

// count parses the optional number after an option.
func (l *layout) count(fallback int64) int64 {
	end := skipAll(l.format, 0, &digits)
	if end == 0 {
		return fallback
	}
	l.spend(int64(end), 0)
	n, err := strconv.ParseInt(l.format[:end], 10, 32)
	if err != nil {
		l.fail("integral size overflow")
	}
	l.format = l.format[end:]
	return n
}

// control applies an endianness or alignment option.
func (l *layout) control(option byte) {
	switch option {
	case ' ':
	case '<', '>':
		l.bigEndian = option == '>'
	case '!':
		if l.alignment = l.count(8); l.alignment == 0 || l.alignment&(l.alignment-1) != 0 {
			l.fail("alignment %d is not a power of 2", l.alignment)
		}
	default:
		l.badArgument(1, "invalid format option '"+string([]byte{option})+"'")
	}
}

func structPack(c call) int {
	l, b := c.newLayout(), buffer{call: c}
	c.L.Push(lua.LNil) // Redis reports the first missing argument as nil
	for n := 2; l.format != ""; n++ {
		option, size, padding := l.next(int64(b.size))
		b.addInteger(0, int(padding), false)
		switch {
		case strings.IndexByte(integerOptions, option) >= 0:
			b.addInteger(unsigned(c.number(n)), int(size), l.bigEndian)
		case option == 'f':
			b.addInteger(singleBits(c.number(n)), 4, l.bigEndian)
		case option == 'd':
			b.addInteger(math.Float64bits(c.number(n)), 8, l.bigEndian)
		case option == 's':
			b.add(c.text(n))
			b.addByte(0)
		case option == 'c':
			s := c.text(n)
			if int64(len(s)) < size {
				c.badArgument(n+1, "string too short")
			} else if size > 0 {
				s = s[:size]
			}
			b.add(s)
		case option == 'x':
			b.addByte(0)
			n--
		default:
			l.control(option)
			n--
		}
	}
	return b.finish()
}

func structUnpack(c call) int {
	l, data, offset := c.newLayout(), c.text(2), c.integerOr(3, 1)-1
	if offset == -1 {
		c.badArgument(3, "offset must be 1 or greater")
	}
	take := func(size uint64) string {
		if size > uint64(len(data)) || uint64(offset) > uint64(len(data))-size {
			c.badArgument(2, "data string too short")
		}
		offset += int64(size)
		return data[offset-int64(size) : offset]
	}
	arguments := c.L.GetTop()
	for l.format != "" {
		option, size, padding := l.next(offset)
		offset += padding
		field := take(uint64(size))
		c.checkStack(2, "too many results")
		switch {
		case option == 'c' && size == 0: // c0 takes its size from the previous result
			previous, ok := c.asNumber(c.L.Get(-1))
			if !ok || c.L.GetTop() == arguments {
				c.fail("format 'c0' needs a previous size")
			}
			c.L.Pop(1)
			c.pushString(take(unsigned(previous)))
		case option == 'c':
			c.pushString(field)
		case option == 's':
			s, _, found := strings.Cut(data[offset:], "\x00")
			if c.spend(int64(len(s)/bytesPerStep), 0); !found {
				c.fail("unfinished string in data")
			}
			offset += int64(len(s)) + 1
			c.pushString(s)
		case option == 'f' || option == 'd' || strings.IndexByte(integerOptions, option) >= 0:
			c.pushNumber(l.decodeNumber(option, field))
		case option != 'x':
			l.control(option)
		}
	}
	c.pushNumber(float64(offset + 1))
	return c.L.GetTop() - arguments
}

func (l *layout) decodeNumber(option byte, field string) float64 {
	switch n := readInteger(field, l.bigEndian); {
	case option == 'f':
		return fromSingleBits(n)
	case option == 'd':
		return fromDoubleBits(n)
	case option == lower(option):
		return float64(signed(n, len(field)))
	default:
		return float64(n)
	}
}

func structSize(c call) int {
	l, total := c.newLayout(), int64(0)
	for l.format != "" {
		option, size, padding := l.next(total)
		switch {
		case option == 's':
			c.badArgument(1, "option 's' has no fixed size")
		case option == 'c' && size == 0:
			c.badArgument(1, "option 'c0' has no fixed size")
		case option == '_' || !wordBytes.has(option):
			l.control(option)
		}
		total += padding + size
	}
	return c.pushNumber(float64(total))
}
