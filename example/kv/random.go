package main

import "math/bits"

// below returns a random number from 0 to n-1. In a write it derives only from replicated data, so that all nodes draw
// the same number.
func (r *request) below(n int) int {
	number := &r.drawn
	if r.isRead {
		number = &r.seed
	}
	if r.isRead && r.seed == 0 {
		r.seed = mix(uint64(r.clock.last + r.clock.elapsed().Microseconds()))
	}
	*number++
	high, _ := bits.Mul64(mix(mix(uint64(r.clock.last))+*number), uint64(n))
	return int(high)
}

// mix is the finalizer of SplitMix64. It is written out because nodes that run programs of different versions of Go
// have to draw the same.
func mix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
