package server_test

import (
	"math"
	"testing"
	"time"

	"github.com/connectraft/connect/server"
)

func TestArguments(t *testing.T) {
	t.Parallel()
	c := server.NewCommand("x", "-7", "0.5", "1m30s", "+1", "01", "inf", "nan", "9223372036854775808", "")
	for i, want := range map[int]int64{0: -7} {
		if got, err := c.Int(i); got != want || err != nil {
			t.Errorf("argument %d: %d, %v; want %d", i, got, err, want)
		}
	}
	for _, i := range []int{1, 2, 3, 4, 5, 6, 7, 8, 9, -1} {
		if got, err := c.Int(i); err == nil || err.Error() != "value is not an integer or out of range" {
			t.Errorf("Int(%d) = %d, %v; want a range error", i, got, err)
		}
	}
	for i, want := range map[int]float64{0: -7, 1: 0.5, 3: 1, 5: math.Inf(1)} {
		if got, err := c.Float(i); got != want || err != nil {
			t.Errorf("argument %d: %v, %v; want %v", i, got, err, want)
		}
	}
	for _, i := range []int{2, 6, 8, 9} {
		if got, err := c.Float(i); err == nil {
			t.Errorf("Float(%d) = %v, want an error", i, got)
		}
	}
	if got, err := c.Duration(2); got != 90*time.Second || err != nil {
		t.Errorf("Duration(2) = %v, %v; want 1m30s", got, err)
	}
	if got, err := c.Duration(0); err == nil {
		t.Errorf("Duration(0) = %v, want an error", got)
	}
	if text, ok := c.Lookup(8); text != "" || !ok {
		t.Error("Lookup(8) did not return the empty last argument")
	}
	if _, ok := c.Lookup(9); ok {
		t.Error("Lookup(9) found an argument after the last")
	}
}
