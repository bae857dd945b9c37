package divergence

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/connectraft/connect/internal/state/value"
)

// The literals are messages between different binaries in release 0.13. Never change them.
func TestRelease013Messages(t *testing.T) {
	const header = `{"program":1,"build":2,"applied":9,"since":8,`
	enums := map[int][]byte{1: []byte("ID-00001a1b1c1d1")}

	for text, want := range map[string]Checksums{
		header + `"states":[{"first":8,"last":9,"sums":[3,4],"sample":[5,6],"portable":true,"enums":{"1":"SUQtMDAwMDFhMWIxYzFkMQ=="},` +
			`"sample_enums":{"1":"SUQtMDAwMDFhMWIxYzFkMQ=="}}],"structure":[[1,1],null]}`: {
			States: []stateSum{{First: 8, Last: 9, Sums: []uint64{3, 4}, Sample: []uint64{5, 6},
				Portable: true, Enums: enums, SampleEnums: enums}},
			Structure: value.Structure{{1, 1}, nil},
		},
		header + `"row_seed":7,"rows":{"index":9,"sums":[null,null],"enums":{"1":"SUQtMDAwMDFhMWIxYzFkMQ=="},"work":49}}`: {
			RowSeed: 7, Rows: rowSample{Index: 9, Sums: [][]byte{nil, nil}, Enums: enums, Work: 49},
		},
	} {
		want.Program, want.Build, want.Applied, want.Since = 1, 2, 9, 8
		if got, err := json.Marshal(want); err != nil || string(got) != text {
			t.Errorf("got %s, %v, want %s", got, err, text)
		}

		var got Checksums
		if err := json.Unmarshal([]byte(text), &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s is decoded as %+v, %v, want %+v", text, got, err, want)
		}
	}
}
