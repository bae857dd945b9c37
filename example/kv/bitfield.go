package main

import (
	"errors"
	"math"
	"strings"
)

//lint:file-ignore ST1005 the messages must match Redis

var (
	errFieldType    = errors.New("Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.")
	errOverflowType = errors.New("Invalid OVERFLOW type specified")
	errOnlyGet      = errors.New("BITFIELD_RO only supports the GET subcommand")
)

// bitField is an integer inside a string.
type bitField struct {
	offset, width int64 // in bits
	isSigned      bool
}

// bitFieldOp is one operation of BITFIELD.
type bitFieldOp struct {
	bitField
	operation string // get, set or incrby
	overflow  string // wrap, sat or fail
	operand   int64
}

func runBitFields(mayWrite bool) func(*request) (any, error) {
	return func(r *request) (any, error) {
		ops, err := r.parseBitFieldOps()
		if err != nil {
			return nil, err
		}
		lastWritten := int64(-1)
		for _, s := range ops {
			if s.operation != "get" {
				lastWritten = max(lastWritten, s.offset+s.width-1)
			}
		}
		if lastWritten >= 0 && !mayWrite {
			return nil, errOnlyGet
		}
		text, _, err := r.getString(r.Arg(0))
		if err != nil {
			return nil, err
		}
		if lastWritten/8 >= stringBytesMax {
			return nil, errTooLong
		}
		responses := make([]any, len(ops))
		for i, s := range ops {
			responses[i], text = s.run(text)
		}
		if lastWritten >= 0 { // the value grows even if every operation failed
			r.setValue(r.Arg(0), text.withBytes(int(lastWritten/8)+1, nil))
		}
		return responses, nil
	}
}

func (r *request) parseBitFieldOps() (ops []bitFieldOp, err error) {
	overflow := "wrap"
	for i := 1; i < r.Len(); {
		s, left := bitFieldOp{operation: keyword(r.Arg(i)), overflow: overflow}, r.Len()-i-1
		switch {
		case s.operation == "overflow" && left >= 1:
			if overflow = keyword(r.Arg(i + 1)); overflow != "wrap" && overflow != "sat" && overflow != "fail" {
				return nil, errOverflowType
			}
			i += 2
			continue
		case s.operation == "get" && left >= 2, (s.operation == "set" || s.operation == "incrby") && left >= 3:
		default:
			return nil, errSyntax
		}
		if s.bitField, err = parseBitField(r.Arg(i+1), r.Arg(i+2)); err != nil {
			return nil, err
		}
		if i += 3; s.operation != "get" {
			var ok bool
			if s.operand, ok = parseInteger(r.Arg(i)); !ok {
				return nil, errNotInteger
			}
			i++
		}
		ops = append(ops, s)
	}
	return ops, nil
}

// parseBitField parses an encoding such as i16, and an offset in bits or, with a # prefix, in field widths.
func parseBitField(encoding, offset string) (f bitField, err error) {
	if !strings.HasPrefix(encoding, "i") && !strings.HasPrefix(encoding, "u") {
		return f, errFieldType
	}
	f.isSigned = encoding[0] == 'i'
	var ok bool
	if f.width, ok = parseInteger(encoding[1:]); !ok || f.width < 1 || f.width > 64 || f.width == 64 && !f.isSigned {
		return f, errFieldType
	}
	if index, ok := strings.CutPrefix(offset, "#"); ok {
		f.offset, err = parseBitOffset(index, f.width)
	} else {
		f.offset, err = parseBitOffset(offset, 1)
	}
	return f, err
}

// bytes returns a copy of the bytes that the field overlaps, and their offset.
func (f bitField) bytes(text stringValue) (b []byte, start int) {
	b, start = make([]byte, (f.offset%8+f.width+7)/8), int(f.offset/8)
	copy(b, text.slice(start, start+len(b)))
	return b, start
}

func (f bitField) get(text stringValue) int64 {
	b, _ := f.bytes(text)
	var n int64
	for i := range f.width {
		n = n<<1 | int64(bitAt(b, f.offset%8+i))
	}
	return f.wrap(n)
}

func (f bitField) put(text stringValue, n int64) stringValue {
	b, start := f.bytes(text)
	for i := range f.width {
		putBit(b, f.offset%8+i, byte(n>>(f.width-1-i)&1))
	}
	return text.withBytes(start, b)
}

// wrap truncates n to the field's width, sign-extending it if the field is signed.
func (f bitField) wrap(n int64) int64 {
	unused := 64 - f.width
	if f.isSigned {
		return n << unused >> unused
	}
	return int64(uint64(n) << unused >> unused)
}

// run executes the operation and returns its response and the new value.
func (s bitFieldOp) run(text stringValue) (any, stringValue) {
	before := s.get(text)
	if s.operation == "get" {
		return before, text
	}
	after, ok := s.result(before)
	if !ok {
		return nil, text
	}
	if s.operation == "set" {
		return before, s.put(text, after)
	}
	return after, s.put(text, after)
}

// result returns the new value of the field. ok is false if it overflows under OVERFLOW FAIL.
func (s bitFieldOp) result(before int64) (after int64, ok bool) {
	if s.operation == "set" {
		before = 0
	}
	after = before + s.operand
	if isExact := after > before == (s.operand > 0); isExact && s.wrap(after) == after || s.overflow == "wrap" {
		return s.wrap(after), true
	}
	lowest, highest := int64(0), int64(math.MaxInt64)>>max(0, 63-s.width)
	if s.isSigned {
		lowest = -1 << (s.width - 1)
		highest = ^lowest
	}
	if s.operand > 0 || s.operation == "set" && !s.isSigned { // Redis reads the value for an unsigned field as unsigned
		return highest, s.overflow == "sat"
	}
	return lowest, s.overflow == "sat"
}
