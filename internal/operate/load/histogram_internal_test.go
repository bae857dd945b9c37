package load

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func TestBuckets(t *testing.T) {
	for i := range buckets - 1 {
		if at := upperBound(i); bucketOf(at) != i || bucketOf(at+1) != i+1 {
			t.Fatalf("upperBound(%d) = %d maps to bucket %d and the next value to %d, want this bucket and the next", i, at, bucketOf(at), bucketOf(at+1))
		}
	}
	if last := bucketOf(time.Hour); last != buckets-1 {
		t.Errorf("bucketOf(time.Hour) = %d, want the last bucket", last)
	}
}

func TestQuantiles(t *testing.T) {
	var h histogram
	var all []time.Duration
	for range 100_000 {
		latency := time.Duration(rand.ExpFloat64() * float64(time.Millisecond))
		all = append(all, latency)
		h.add(latency)
	}
	slices.Sort(all)
	for _, q := range []float64{0, 0.5, 0.99, 0.999, 1} {
		want := all[max(int(math.Ceil(q*float64(len(all)))), 1)-1]
		if got := h.distribution().quantile(q); got < want || float64(got) > 1.016*float64(want)+1 {
			t.Errorf("quantile %v is %v, want %v", q, got, want)
		}
	}
}

// With few samples, each quantile equals a sample, and only the highest quantile is the maximum.
func TestQuantilesOfFewSamples(t *testing.T) {
	var h histogram
	for latency := range time.Duration(10) {
		h.add(1 + latency)
	}
	for q, want := range map[float64]time.Duration{0: 1, 0.5: 5, 0.9: 9, 0.99: 10, 1: 10} {
		if got := h.distribution().quantile(q); got != want {
			t.Errorf("quantile %v of 1 to 10 is %d, want %d", q, got, want)
		}
	}
}
