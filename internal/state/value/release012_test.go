package value_test

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/statemachine"
)

// Members of different releases compare these checksums, so another result would be reported as a divergence. The
// literals are those of release 0.12. Change them only together with digestVersion or rowsVersion.
//
// The types avoid int and uint, whose size is a part of a row's ID.

// state012 has a field for each way in which rows are identified.
type state012 struct {
	Scalars scalars012
	Slice   []int64
	GoMap   map[string]uint16
	Map     statemachine.Map[int64, string]
	ByID    map[digestedID]int32
	Nested  *nested012
}

type nested012 struct {
	Count int8
	Array [100]uint32
}

type scalars012 struct {
	Bool     bool
	Int      int32
	Uint     uint64
	Float32  float32
	Float64  float64
	Text     string
	Bytes    []byte
	Time     time.Time
	Duration time.Duration
	ID       digestedID
	Enum     shade
	Nil      *int64
}

// newState012 returns a state whose maps and slice have count elements each.
func newState012(t *testing.T, count int) (*value.Type, reflect.Value) {
	t.Helper()
	s := &state012{GoMap: map[string]uint16{}, ByID: map[digestedID]int32{}}
	s.Scalars = scalars012{true, -2, 1 << 63, 0.5, -1.25, strings.Repeat("long", 2000), []byte{1, 2},
		time.Unix(1<<32, 3), time.Hour, digestedID{4, 5}, 6, nil}
	s.Nested = &nested012{Count: 7, Array: [100]uint32{8, 99: 9}}
	for i := range count {
		s.Slice = append(s.Slice, int64(-i))
		s.GoMap[strconv.Itoa(i)] = uint16(i)
		s.Map.Set(int64(i*i), strconv.Itoa(i))
		s.ByID[digestedID{byte(i), byte(i >> 8)}] = int32(i)
	}

	of, err := value.Of(reflect.TypeFor[state012]())
	if err != nil {
		t.Fatal(err)
	}
	return of, reflect.ValueOf(s).Elem()
}

// The collections of the small state are read in full, and those of the large one are sampled.
func TestRelease012FieldChecksums(t *testing.T) {
	const small, large = 10, 10_000
	for _, test := range []struct {
		name  string
		sum   value.DigestFunc
		count int
		want  string
	}{
		{"Digest", (*value.Type).Digest, small,
			"[58f048f1f748ef0 6d696224dbc0d4ce a4c592561114f01 f477fbea4605d4d0 66968312ba665d76 217e80acab36b6ff]"},
		{"Digest", (*value.Type).Digest, large,
			"[58f048f1f748ef0 c505b33742066849 2710 cc9fe0200b494000 2710 217e80acab36b6ff]"},
		{"Sample", (*value.Type).Sample, large,
			"[58f048f1f748ef0 c505b33742066849 2710 ef3345d614ae5a6f 2710 217e80acab36b6ff]"},
	} {
		if got := fmt.Sprintf("%x", test.sum(newState012(t, test.count)).Sums); got != test.want {
			t.Errorf("%s with %d elements: got %s, want %s", test.name, test.count, got, test.want)
		}
	}
}

// Each collection is too large for one row, and small enough that all its elements are selected. So the result depends
// neither on the seed nor on the storage.
func TestRelease012RowChecksums(t *testing.T) {
	want := []string{
		"scalars: f3ddd90efe01000067ab6ebe, 2 rows with the hash e8c8f4d0b0065b2d",
		"slice: 04c226bf3b0000008d504a9c, 71 rows with the hash 2821e876ebcad05c",
		"goMap: 02a5506c5700000099413b3c, 71 rows with the hash 0f3ab1b08aaaf214",
		"map: 950e66f15600000099413b3c, 71 rows with the hash dfdaf7c3308d7ad1",
		"byID: f5ac42db7100000099413b3c, 71 rows with the hash 2013080866531057",
		"nested: c8b354839c000000aedffd45, 103 rows with the hash c63cf3f128538172",
	}

	of, state := newState012(t, 70)
	for seed, isOnDisk := range map[uint64]bool{1: false, 2: true} {
		d := of.Rows(state, seed, value.RowsWorkMax, isOnDisk)
		var got []string
		for i, rows := range d.Rows {
			got = append(got, d.Fields[i]+": "+summarizeRows(rows))
		}
		if !slices.Equal(got, want) {
			t.Errorf("on disk = %t: got\n%s\nwant\n%s", isOnDisk, strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	}
}

// summarizeRows returns the row of the field itself, and the number and a hash of all its distinct rows.
func summarizeRows(rows []byte) string {
	const rowBytes = 12
	var all []string
	for row := range slices.Chunk(rows, rowBytes) {
		all = append(all, hex.EncodeToString(row))
	}

	distinct := slices.Compact(slices.Sorted(slices.Values(all)))
	hash := sha256.Sum256([]byte(strings.Join(distinct, "")))
	return fmt.Sprintf("%s, %d rows with the hash %x", all[0], len(distinct), hash[:8])
}

// A row is an ID of 8 bytes and a sum of 4. Only rows with the same ID are compared.
func TestRelease012RowFormat(t *testing.T) {
	const own = "ID-00001sum1" + "ID-00002sum2"
	for other, want := range map[string]bool{"ID-00002sum2": false, "ID-00003sum3": false, "ID-00002Sum2": true} {
		if got := value.RowsDiffer([]byte(own), []byte(other)); got != want {
			t.Errorf("RowsDiffer(%q, %q) = %t, want %t", own, other, got, want)
		}
	}
}
