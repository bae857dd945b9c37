package main

import "math/bits"

// randIntN returns a pseudorandom integer in [0, n). For writes it depends only on replicated state, so all replicas get the same value.
func (r *request) randIntN(n int) int {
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

// mix is the SplitMix64 finalizer. It is implemented here so that the sequence does not depend on the Go version.
func mix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
