package value_test

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/statemachine"
)

// The literals are those of release 0.13. As in release012_test.go, change them only together with digestVersion and rowsVersion.

// state013 has a field for each way in which enums are located.
type state013 struct {
	Plain  int64
	Price  amount
	Slice  []both[label, constant[original]]
	GoMap  map[constant[original]]amount
	Map    statemachine.Map[constant[original], int64]
	ByID   statemachine.Map[amount, string]
	Others struct {
		Route  route
		Broken constant[original]
		Long   label
	}
}

func newState013() *state013 {
	s := &state013{Plain: 1, Price: 301, GoMap: byStatus[original, amount](300, 500), Map: sortedOf(byStatus[original, int64](1, 2)),
		Slice: []both[label, constant[original]]{{"a", 1}, {"b", 2}}, ByID: sortedOf(numbered[amount](70, "c"))}
	s.Others.Route, s.Others.Broken, s.Others.Long = route{1, 2}, named[original]("broken"), label(strings.Repeat("long", 100))
	return s
}

// summarizeEnums returns the number of distinct enum checksums of each field, and a hash of them.
func summarizeEnums(d value.Digest) string {
	const enumBytes = 16
	var fields []string
	for i, name := range d.Fields {
		var all []string
		for sum := range slices.Chunk(d.Enums[i], enumBytes) {
			all = append(all, string(sum))
		}

		distinct := slices.Compact(slices.Sorted(slices.Values(all)))
		hash := sha256.Sum256([]byte(strings.Join(distinct, "")))
		fields = append(fields, fmt.Sprintf("%s:%d:%x", name, len(distinct), hash[:4]))
	}
	return strings.Join(fields, " ")
}

func TestRelease013EnumChecksums(t *testing.T) {
	of, state := typeAndValue(t, newState013())
	const small = "plain:1:313162a2 price:1:3287fadf slice:3:077d982b goMap:3:3c1d2b53 map:2:cd42279d byID:2:46013986 others:4:2e4d4416"
	const inRows = "plain:0:e3b0c442 price:1:89d43d44 slice:2:de2b68d4 goMap:2:b7eb5ae1 map:0:e3b0c442 byID:0:e3b0c442 others:3:657932c8"
	rows := of.Rows(state, 1, value.RowsWorkMax, false, of.Structure())

	for name, test := range map[string]struct {
		got  value.Digest
		want string
	}{
		"DigestEnums": {of.DigestEnums(state), small},
		"SampleEnums": {of.SampleEnums(state), small},
		"Rows":        {rows, inRows},
	} {
		if got := summarizeEnums(test.got); got != test.want {
			t.Errorf("%s: got %s, want %s", name, got, test.want)
		}
	}

	if got, want := summarizeRows(rows.Rows[5]), "dc06f1515e00000099413b3c, 71 rows with the hash e7d8d2fdef21a69d"; got != want {
		t.Errorf("the rows with enum keys are %s, want %s", got, want)
	}
}

// An enum checksum is an ID of 8 bytes and four sums of 2. It differs only if all sums do.
func TestRelease013EnumFormat(t *testing.T) {
	const own = "ID-00001a1b1c1d1" + "ID-00002a2b2c2d2"
	for other, want := range map[string]bool{
		"ID-00002a2b2c2d2": false, "ID-00003A3B3C3D3": false, "ID-00002a2B2C2D2": false, "ID-00002A2B2C2d2": false, "ID-00002A2B2C2D2": true,
	} {
		if got := value.EnumsDiffer([]byte(own), []byte(other)); got != want {
			t.Errorf("EnumsDiffer(%q, %q) = %t, want %t", own, other, got, want)
		}
	}
}

// A structure lists, for each type, the indexes of the types of its fields, its element, or its key and element.
func TestRelease013Structure(t *testing.T) {
	of, _ := typeAndValue(t, in(map[string]*firstTree{}))
	if got, want := fmt.Sprint(of.Structure()), "[[1] [2 3] [] [4] [5 6] [] [4]]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
