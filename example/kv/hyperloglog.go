package main

import (
	"encoding/binary"
	"errors"
	"math"
	"math/bits"
	"slices"
	"strings"
)

var (
	errNotSketch     = errors.New("WRONGTYPE Key is not a valid HyperLogLog string value.") //lint:ignore ST1005 matches Redis
	errCorruptSketch = errors.New("INVALIDOBJ Corrupted HLL object detected")
)

var hyperLogLogCommands = []command{
	write("pfadd key [element...]", addToSketch),
	write("pfmerge key [key...]", mergeSketches),
	read("pfcount key...", countSketches),
}

// sketch is a HyperLogLog. It uses Redis's hash function and string encoding, so values can be exchanged with Redis by GET and SET.
//
// The header consists of sketchMagic, an encoding byte, 3 unused bytes and an 8-byte cached cardinality. The dense encoding stores
// 6 bits per register, least significant bits first. The sparse encoding is run-length encoded:
//
//	00nnnnnn           n+1 zeros
//	01nnnnnn nnnnnnnn  n+1 zeros
//	1vvvvvnn           n+1 times v+1
type sketch [sketchRegisters]uint8

const (
	sketchIndexBits = 14
	sketchRegisters = 1 << sketchIndexBits
	sketchRankMax   = 64 - sketchIndexBits + 1

	sketchMagic       = "HYLL"
	sketchHeaderBytes = 16
	cacheOffset       = 8
	staleCache        = 0x80 // flag in the last byte of the header
	denseEncoding     = 0
	sparseEncoding    = 1
	denseBytes        = sketchHeaderBytes + sketchRegisters*6/8
	sparseBytesMax    = 3000
	sketchBytesMax    = sketchHeaderBytes + 2*sketchRegisters // worst case: sparse, with a two-byte run per register
)

func addToSketch(r *request) (any, error) {
	s, exists, err := r.union(1)
	if err != nil {
		return nil, err
	}
	isChanged := !exists
	for i := 1; i < r.Len(); i++ {
		isChanged = s.add(r.Bytes(i)) || isChanged
	}
	if isChanged {
		r.setSketch(s)
	}
	return boolToInt(isChanged), nil
}

func mergeSketches(r *request) (any, error) {
	s, _, err := r.union(r.Len())
	if err != nil {
		return nil, err
	}
	r.setSketch(s)
	return okResponse, nil
}

func countSketches(r *request) (any, error) {
	s, _, err := r.union(r.Len())
	if err != nil {
		return nil, err
	}
	return s.count(), nil
}

// countAndCache implements PFCOUNT for scripts. Scripts are replicated, so it can cache a single key's count in the header, as
// Redis does.
func countAndCache(r *request) (any, error) {
	s, exists, err := r.union(r.Len())
	if err != nil {
		return nil, err
	}
	count := s.count()
	if text, _, _ := r.getShortString(r.Arg(0), sketchBytesMax); exists && r.Len() == 1 && text[sketchHeaderBytes-1]&staleCache != 0 {
		b := []byte(text)
		binary.LittleEndian.PutUint64(b[cacheOffset:], uint64(count))
		r.set(r.Arg(0), string(b))
	}
	return count, nil
}

// setSketch stores a sketch at the first key. As in Redis, a cached count stays in the header and is marked as stale.
func (r *request) setSketch(s *sketch) {
	b := s.encode()
	if before, ok, _ := r.getShortString(r.Arg(0), sketchHeaderBytes); ok {
		copy(b[cacheOffset:sketchHeaderBytes], before[cacheOffset:])
		b[sketchHeaderBytes-1] |= staleCache
	}
	r.set(r.Arg(0), string(b))
}

// union merges the sketches at the command's leading keys, and reports whether any of them exists.
func (r *request) union(keys int) (s *sketch, exists bool, err error) {
	s = new(sketch)
	for i, work := 0, 0; i < keys; i++ {
		text, ok, err := r.getShortString(r.Arg(i), sketchBytesMax)
		if ok {
			r.countWork(sketchSteps)
			exists, work, err = true, work+sketchRegisters, s.merge(text)
		}
		if err != nil {
			return nil, false, err
		}
		if work > workBytesMax {
			return nil, false, errWorkLimit
		}
	}
	return s, exists, nil
}

func (s *sketch) add(element []byte) bool {
	h := murmur64(element, 0xadc83b19)
	i, rank := h%sketchRegisters, uint8(min(bits.TrailingZeros64(h>>sketchIndexBits)+1, sketchRankMax))
	before := s[i]
	s[i] = max(before, rank)
	return rank > before
}

// merge sets each register to the maximum of its value and the corresponding register of an encoded sketch.
func (s *sketch) merge(text string) error {
	switch {
	case len(text) < sketchHeaderBytes || !strings.HasPrefix(text, sketchMagic):
		return errNotSketch
	case text[len(sketchMagic)] == sparseEncoding:
		return s.mergeSparse(text[sketchHeaderBytes:])
	case text[len(sketchMagic)] != denseEncoding || len(text) != denseBytes:
		return errNotSketch
	}
	for i, rest := 0, text[sketchHeaderBytes:]; rest != ""; i, rest = i+4, rest[3:] {
		four := uint32(rest[0]) | uint32(rest[1])<<8 | uint32(rest[2])<<16
		for j := range 4 {
			s[i+j] = max(s[i+j], uint8(four>>(6*j)&63))
		}
	}
	return nil
}

func (s *sketch) mergeSparse(runs string) error {
	rest := s[:]
	for ; runs != ""; runs = runs[1:] {
		length, rank := int(runs[0]&63)+1, uint8(0)
		switch {
		case runs[0] >= 0x80:
			length, rank = int(runs[0]&3)+1, runs[0]>>2&31+1
		case runs[0] >= 0x40 && len(runs) == 1:
			return errCorruptSketch
		case runs[0] >= 0x40:
			length, runs = int(runs[0]&63)<<8+int(runs[1])+1, runs[1:]
		}
		if length > len(rest) {
			return errCorruptSketch
		}
		for i := 0; i < length && rank > 0; i++ {
			rest[i] = max(rest[i], rank)
		}
		rest = rest[length:]
	}
	if len(rest) > 0 {
		return errCorruptSketch
	}
	return nil
}

// encode uses the sparse encoding if it is small enough and can represent all ranks, and the dense encoding otherwise.
func (s *sketch) encode() []byte {
	b := make([]byte, sketchHeaderBytes, denseBytes)
	copy(b, sketchMagic)
	b[sketchHeaderBytes-1] = staleCache
	if sparse, ok := s.appendSparse(b); ok {
		sparse[len(sketchMagic)] = sparseEncoding
		return sparse
	}
	for r := range slices.Chunk(s[:], 4) {
		b = append(b, r[0]|r[1]<<6, r[1]>>2|r[2]<<4, r[2]>>4|r[3]<<2)
	}
	return b
}

func (s *sketch) appendSparse(b []byte) (_ []byte, ok bool) {
	for rest := s[:]; len(rest) > 0; {
		rank, length := rest[0], 1
		for length < len(rest) && rest[length] == rank && (rank == 0 || length < 4) {
			length++
		}
		switch {
		case rank > 0:
			b = append(b, 0x80|(rank-1)<<2|byte(length-1))
		case length > 64:
			b = append(b, 0x40|byte((length-1)>>8), byte(length-1))
		default:
			b = append(b, byte(length-1))
		}
		if rest = rest[length:]; rank > 32 || len(b) > sparseBytesMax {
			return nil, false
		}
	}
	return b, true
}

// count estimates the cardinality with Otmar Ertl's improved estimator (arXiv:1702.01284).
//
// The explicit float64 conversions here and in sigma and tau prevent fused multiply-add, which would make replicas on different
// architectures diverge.
func (s *sketch) count() int64 {
	const m = float64(sketchRegisters)
	var withRank [64]float64
	for _, rank := range s {
		withRank[rank]++
	}
	z := float64(m * tau(1-float64(withRank[sketchRankMax]/m)))
	for rank := sketchRankMax - 1; rank > 0; rank-- {
		z = float64((z + withRank[rank]) / 2)
	}
	z += float64(m * sigma(withRank[0]/m))
	if estimate := math.Round(m * m / (2 * math.Ln2) / z); estimate < math.MaxInt64 {
		return int64(estimate)
	}
	return math.MaxInt64
}

// sigma is the correction term for the fraction x of registers that are zero.
func sigma(x float64) float64 {
	if x == 1 {
		return math.Inf(1)
	}
	sum := x
	for weight, before := 1.0, -1.0; sum != before; weight *= 2 {
		x = float64(x * x)
		before, sum = sum, sum+float64(x*weight)
	}
	return sum
}

// tau is the correction term for the fraction 1-x of registers that are saturated.
func tau(x float64) float64 {
	if x == 0 || x == 1 {
		return 0
	}
	sum := 1 - x
	for weight, before := 0.5, -1.0; sum != before; weight /= 2 {
		x = math.Sqrt(x)
		before, sum = sum, sum-float64((1-x)*(1-x)*weight)
	}
	return sum / 3
}

// murmur64 is Austin Appleby's MurmurHash64A.
func murmur64(b []byte, seed uint64) uint64 {
	const factor, shift = 0xc6a4a7935bd1e995, 47
	h := seed ^ uint64(len(b))*factor
	for part := range slices.Chunk(b, 8) {
		var word uint64
		for i, c := range part {
			word |= uint64(c) << (8 * i)
		}
		if len(part) == 8 {
			word *= factor
			word = (word ^ word>>shift) * factor
		}
		h = (h ^ word) * factor
	}
	h = (h ^ h>>shift) * factor
	return h ^ h>>shift
}
