package load

import (
	"math"
	"math/bits"
	"sync/atomic"
	"time"
)

const (
	stepBits = 6 // each power of two is divided into 64 buckets, which keeps the error of a quantile below 1.6 %
	steps    = 1 << stepBits
	buckets  = (40 - stepBits) * steps // covers 9 minutes; larger values fall into the last bucket
)

// histogram counts latencies. It is safe for concurrent use.
type histogram [buckets]atomic.Uint64

func (h *histogram) add(latency time.Duration) { h[bucketOf(latency)].Add(1) }

func (h *histogram) distribution() *distribution {
	d := new(distribution)
	for i := range h {
		d[i] = h[i].Load()
	}
	return d
}

func bucketOf(latency time.Duration) int {
	n := uint64(max(latency, 0))
	if n < steps {
		return int(n)
	}
	power := bits.Len64(n) - stepBits
	return min(power*steps+int(n>>(power-1))-steps, buckets-1)
}

func upperBound(bucket int) time.Duration {
	if bucket < steps {
		return time.Duration(bucket)
	}
	power, step := bucket/steps, bucket%steps
	return time.Duration((steps+step+1)<<(power-1) - 1)
}

// distribution is a snapshot of a histogram's bucket counts.
type distribution [buckets]uint64

// since subtracts an earlier snapshot of the same histogram.
func (d *distribution) since(earlier *distribution) *distribution {
	difference := new(distribution)
	for i := range d {
		difference[i] = d[i] - earlier[i]
	}
	return difference
}

func (d *distribution) plus(other *distribution) *distribution {
	sum := new(distribution)
	for i := range d {
		sum[i] = d[i] + other[i]
	}
	return sum
}

func (d *distribution) count() (n uint64) {
	for _, c := range d {
		n += c
	}
	return n
}

// quantile returns the lowest latency that the given fraction of requests did not exceed; 1 gives the maximum.
func (d *distribution) quantile(fraction float64) time.Duration {
	total := d.count()
	if total == 0 {
		return 0
	}
	rank := uint64(max(math.Ceil(fraction*float64(total)), 1)) - 1
	for i, c := range d {
		if rank < c {
			return upperBound(i)
		}
		rank -= c
	}
	return upperBound(buckets - 1)
}
