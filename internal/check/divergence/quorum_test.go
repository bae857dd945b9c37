package divergence

import (
	"testing"
	"time"

	"github.com/connectraft/connect/internal/state/value"
)

func TestOnlyDifferencesThatNoCorrectRolloutCausesContradict(t *testing.T) {
	withEnum := func(c *Checksums) *Checksums {
		c.Structure, c.States[0].hasEnum, c.States[0].Portable = value.Structure{}, true, true
		return c
	}
	for name, test := range map[string]struct {
		own, other *Checksums
		want       bool
	}{
		"response":                {sumsOf(1, 1), sumsOf(1, 2), true},
		"state":                   {sumsOf(1, 1, 7), sumsOf(1, 1, 8), true},
		"hash":                    {byHash(sumsOf(1, 1, 7)), byHash(sumsOf(1, 1, 8)), true},
		"state of another binary": {sumsOf(1, 1, 7), sumsOf(2, 1, 8), true},
		"reworded response":       {sumsOf(1, 1), sumsOf(2, 2), false},
		"new response and hash":   {byHash(sumsOf(1, 1, 7)), byHash(sumsOf(2, 2, 8)), false},
		"changed enum":            {withEnum(sumsOf(1, 1, 7)), withEnum(sumsOf(2, 1, 8)), false},
	} {
		var c comparison
		c.update(test.own, test.other, time.Now())
		if got := c.contradictedAt != 0; got != test.want || !c.diverged() {
			t.Errorf("%s: contradicts = %t, diverged = %t; want %t, true", name, got, c.diverged(), test.want)
		}
	}
}
