package divergence

import (
	"bytes"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/state/value"
)

// rowsOf returns the checksums of a row exchange in a replica whose last command has the given index.
func rowsOf(applied uint64, sample rowSample) *Checksums {
	return &Checksums{RowSeed: 1, Applied: applied, Since: applied, Rows: sample}
}

func oneRow(index uint64, sum byte) rowSample {
	row := append(bytes.Repeat([]byte{7}, 11), sum)
	return rowSample{Index: index, Sums: [][]byte{row}, fields: []string{"orders"}}
}

func TestRowsAreComparedOnlyForTheSameState(t *testing.T) {
	for name, test := range map[string]struct {
		other  *Checksums
		rowsAt uint64
		want   string
	}{
		"equal":                  {rowsOf(9, oneRow(9, 1)), 9, ""},
		"current state":          {rowsOf(9, oneRow(9, 2)), 9, "the state (orders) at index 9"},
		"equal at the window":    {rowsOf(12, oneRow(5, 2)), 5, ""},
		"different at a window":  {rowsOf(12, oneRow(5, 1)), 5, "the state (orders) at index 5"},
		"another window":         {rowsOf(12, oneRow(11, 3)), 0, ""},
		"no window in the other": {rowsOf(12, rowSample{}), 0, ""},
	} {
		own := rowsOf(9, oneRow(9, 1))
		own.windowRows = oneRow(5, 2)
		var c comparison
		if c.update(own, test.other, time.Now()); c.rowsAt != test.rowsAt || c.report(2).What != test.want {
			t.Errorf("%s: compared at %d with the result %q, want %d and %q", name, c.rowsAt, c.report(2).What, test.rowsAt, test.want)
		}
	}
}

// Releases up to 0.12 send no enum checksums.
func TestEnumsOfAnEarlierReleaseAreComparedOnlyWithinOneBinary(t *testing.T) {
	for build, want := range map[uint64]bool{1: true, 2: false} {
		own := sumsOf(1, 1, 7)
		own.States[0].hasEnum = true
		var c comparison
		if c.update(own, sumsOf(build, 1, 8), time.Now()); c.diverged() != want || c.needsRows == want {
			t.Errorf("with build %d: diverged = %t, needsRows = %t", build, c.diverged(), c.needsRows)
		}
	}
}

// withEnums gives the state of c an enum checksum with the given sums.
func withEnums(c *Checksums, sums string) *Checksums {
	s := &c.States[0]
	c.Structure, s.Portable, s.hasEnum, s.Enums = value.Structure{nil}, true, true, map[int][]byte{0: []byte("ID-00001" + sums)}
	return c
}

func TestEnumsAreComparedInBothFormsBetweenBinaries(t *testing.T) {
	withoutEnums, earlierState := sumsOf(2, 1, 8), sumsOf(2, 1, 8)
	withoutEnums.Structure, withoutEnums.States[0].Portable = value.Structure{nil}, true
	earlierState.Structure = value.Structure{nil}

	for name, test := range map[string]struct {
		other               *Checksums
		diverged, needsRows bool
	}{
		"one form differs":               {withEnums(sumsOf(2, 1, 8), "A1b1C1d1"), false, false},
		"one form and a response differ": {withEnums(sumsOf(2, 2, 8), "A1b1C1d1"), false, false},
		"both forms differ":              {withEnums(sumsOf(2, 1, 8), "A1B1C1D1"), true, false},
		"the same binary":                {withEnums(sumsOf(1, 1, 8), "A1b1C1d1"), true, false},
		"the peer's state has no enums":  {withoutEnums, true, false},
		"a state before the rollout":     {earlierState, false, false},
		"release 0.12":                   {sumsOf(2, 1, 8), false, true},
	} {
		var c comparison
		c.update(withEnums(sumsOf(1, 1, 7), "a1b1c1d1"), test.other, time.Now())
		if c.diverged() != test.diverged || c.needsRows != test.needsRows {
			t.Errorf("%s: diverged = %t, needsRows = %t", name, c.diverged(), c.needsRows)
		}
	}
}
