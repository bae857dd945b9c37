package main

import (
	"slices"
	"testing"
	"time"
)

// The delay of a skipped change lasts until a later change arrives. If none arrives, the change counts as missing.
func TestDelays(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	c := changes{first: 5}
	for n := range int64(12) {
		c.sent = append(c.sent, at(5+n))
	}
	s := &watcher{key: 1, arrivals: []arrival{{4, at(0)}, {7, at(8)}, {13, at(15)}}} // key 1 of 3 gets the changes 7, 10, 13 and 16
	delays, missing := s.delays(c, 3)
	if want := []time.Duration{time.Second, 5 * time.Second, 2 * time.Second}; !slices.Equal(delays, want) || missing != 1 {
		t.Errorf("delays %v and %d missing, want %v and 1", delays, missing, want)
	}
	if l := summarize(delays); l.P50 != 2000 || l.P99 != 5000 || l.Count != 3 {
		t.Errorf("summarize = %+v, want P50 2000, P99 5000, Count 3", l)
	}
}
