package main

import (
	"errors"
	"math/bits"
	"strings"
)

var (
	errBitOffset   = errors.New("bit offset is not an integer or out of range")
	errBit         = errors.New("bit is not an integer or out of range")
	errBitArgument = errors.New("The bit argument must be 1 or 0.")                       //lint:ignore ST1005 matches Redis
	errOneSource   = errors.New("ERR BITOP NOT must be called with a single source key.") //lint:ignore ST1005 matches Redis
	errWorkLimit   = errors.New("the command would read more than 256 MiB, give it less at a time")
)

// workBytesMax limits the input of BITOP, PFMERGE, SORT and similar commands, which can reference a large value thousands of times.
const workBytesMax = 256 << 20

// bitOffsetMax is the highest valid bit offset. Writes are further limited by stringBytesMax.
const bitOffsetMax = 1<<32 - 1

var bitCommands = []command{
	write("setbit key offset value", setBit),
	write("bitop AND|OR|XOR|NOT destination key...", combineBits),
	write("bitfield key [GET encoding offset|SET encoding offset value|INCRBY encoding offset increment|OVERFLOW WRAP|SAT|FAIL...]",
		runBitFields(true)),
	read("bitfield_ro key [GET encoding offset...]", runBitFields(false)),
	read("getbit key offset", getBit),
	read("bitcount key [start end [BYTE|BIT]]", countOnes),
	read("bitpos key bit [start [end [BYTE|BIT]]]", findBit),
}

// parseBitOffset parses an offset given in multiples of unit bits, and returns it in bits.
func parseBitOffset(s string, unit int64) (int64, error) {
	n, ok := parseInteger(s)
	if !ok || n < 0 || n > bitOffsetMax/unit {
		return 0, errBitOffset
	}
	return n * unit, nil
}

// bitAt returns the bit at offset. Bit 0 is the most significant bit of the first byte.
func bitAt[T string | []byte](text T, offset int64) byte {
	return text[offset/8] >> (7 - offset%8) & 1
}

func putBit(b []byte, offset int64, bit byte) {
	shift := 7 - offset%8
	b[offset/8] = b[offset/8]&^(1<<shift) | bit<<shift
}

func setBit(r *request) (any, error) {
	offset, err := parseBitOffset(r.Arg(1), 1)
	if err != nil {
		return nil, err
	}
	if r.Arg(2) != "0" && r.Arg(2) != "1" {
		return nil, errBit
	}
	text, _, err := r.getString(r.Arg(0))
	if err != nil {
		return nil, err
	}
	field, bit := bitField{offset: offset, width: 1}, int64(r.Bytes(2)[0]-'0')
	before := field.get(text)
	if before == bit && offset/8 < int64(text.size()) {
		return int(before), nil
	}
	if offset/8 >= stringBytesMax {
		return nil, errTooLong
	}
	r.setValue(r.Arg(0), field.put(text, bit))
	return int(before), nil
}

func getBit(r *request) (any, error) {
	offset, err := parseBitOffset(r.Arg(1), 1)
	if err != nil {
		return nil, err
	}
	text, _, err := r.getString(r.Arg(0))
	return int(bitField{offset: offset, width: 1}.get(text)), err
}

// bitRange converts inclusive indexes to the bit range [from, to). The indexes are in bytes unless argument unitArg is BIT. As in
// GETRANGE, an end index before the start of the value is clamped to 0.
func (r *request) bitRange(text stringValue, first, last int64, unitArg int) (from, to int64, err error) {
	unit := 8
	switch {
	case r.Len() <= unitArg || strings.EqualFold(r.Arg(unitArg), "byte"):
	case strings.EqualFold(r.Arg(unitArg), "bit"):
		unit = 1
	default:
		return 0, 0, errSyntax
	}
	size := text.size() * (8 / unit)
	if last < 0 {
		last = max(0, last+int64(size))
	}
	begin, end := clampRange(first, last, size)
	return int64(begin * unit), int64(end * unit), nil
}

func countOnes(r *request) (any, error) {
	text, exists, err := r.getString(r.Arg(0))
	if !exists { // Redis skips argument validation for a missing key
		return 0, err
	}
	first, last := int64(0), int64(-1)
	switch r.Len() {
	case 1:
	case 3, 4:
		if first, last, err = r.parseIndexes(1); err != nil || last < first && first < 0 {
			return 0, err
		}
	default:
		return nil, errSyntax
	}
	from, to, err := r.bitRange(text, first, last, 3)
	count := 0
	for start, piece := range text.pieces(int(from/8), int((to+7)/8)) {
		for _, b := range []byte(piece) {
			count += bits.OnesCount8(b)
		}
		if start == int(from/8) {
			count -= bits.OnesCount8(piece[0] >> (8 - from%8))
		}
		if start+len(piece) > int(to/8) {
			count -= bits.OnesCount8(piece[len(piece)-1] << (to % 8))
		}
	}
	return count, err
}

// findBit implements BITPOS. Without an end index, the value is treated as zero-padded on the right.
func findBit(r *request) (any, error) {
	wanted, ok := parseInteger(r.Arg(1))
	if !ok {
		return nil, errNotInteger
	}
	if wanted != 0 && wanted != 1 {
		return nil, errBitArgument
	}
	text, exists, err := r.getString(r.Arg(0))
	if !exists {
		return -wanted, err
	}
	from, to, err := r.parseBitPosRange(text)
	if err != nil || from == to {
		return -1, err
	}
	skipByte := byte(wanted - 1) // a byte in which no bit matches
	for start, piece := range text.pieces(int(from/8), int((to+7)/8)) {
		first := 8 * int64(start)
		for at, end := max(from-first, 0), min(to-first, 8*int64(len(piece))); at < end; at++ {
			if piece[at/8] == skipByte {
				at |= 7
			} else if bitAt(piece, at) == byte(wanted) {
				return first + at, nil
			}
		}
	}
	if wanted == 0 && r.Len() < 4 {
		return to, nil
	}
	return -1, nil
}

// parseBitPosRange parses the range of BITPOS, validating the arguments in the same order as Redis.
func (r *request) parseBitPosRange(text stringValue) (from, to int64, err error) {
	if r.Len() > 5 {
		return 0, 0, errSyntax
	}
	first, last, firstOK, lastOK := int64(0), int64(-1), true, true
	if r.Len() > 2 {
		first, firstOK = parseInteger(r.Arg(2))
	}
	if r.Len() > 3 {
		last, lastOK = parseInteger(r.Arg(3))
	}
	from, to, err = r.bitRange(text, first, last, 4)
	if !firstOK || !lastOK && err == nil {
		err = errNotInteger
	}
	return from, to, err
}

func combineBits(r *request) (any, error) {
	operation := keyword(r.Arg(0))
	switch {
	case operation != "and" && operation != "or" && operation != "xor" && operation != "not":
		return nil, errSyntax
	case operation == "not" && r.Len() > 3:
		return nil, errOneSource
	}
	var sources []stringValue
	work := 0
	for i := 2; i < r.Len(); i++ {
		text, _, err := r.getString(r.Arg(i))
		if err != nil {
			return nil, err
		}
		if work += text.size(); work > workBytesMax {
			return nil, errWorkLimit
		}
		sources = append(sources, text)
	}
	r.countWork(work / readBytesPerStep)
	result := bitwise(operation, sources)
	if len(result) == 0 {
		r.remove(r.Arg(1))
	} else {
		r.setPersistent(r.Arg(1), string(result))
	}
	return len(result), nil
}

// bitwise computes the result of BITOP. Shorter sources are zero-padded.
func bitwise(operation string, sources []stringValue) []byte {
	shortest, longest := sources[0].size(), 0
	for _, text := range sources {
		shortest, longest = min(shortest, text.size()), max(longest, text.size())
	}
	result := make([]byte, longest)
	if operation == "and" || operation == "not" {
		for i := range shortest {
			result[i] = 0xff
		}
	}
	for _, text := range sources {
		for start, piece := range text.pieces(0, text.size()) {
			part := result[start:]
			for i, b := range []byte(piece) {
				switch operation {
				case "and":
					part[i] &= b
				case "or":
					part[i] |= b
				default:
					part[i] ^= b
				}
			}
		}
	}
	return result
}
