package divergence

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"
)

// The literals are an exchange of rows in release 0.12. Never change them.
func TestRelease012RowMessages(t *testing.T) {
	const header = `{"program":1,"build":2,"applied":9,"since":8,"row_seed":18446744073709551615,`
	row := []byte{1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12}

	for text, rows := range map[string]rowSample{
		// In the request, the index is that of the requester's window.
		header + `"rows":{"index":5,"sums":null,"work":65536}}`: {Index: 5, Work: 65536},
		// The response has an element for each field of the state.
		header + `"rows":{"index":9,"sums":["AQIDBAUGBwgJCgsM"],"work":49}}`: {Index: 9, Sums: [][]byte{row}, Work: 49},
	} {
		want := Checksums{Program: 1, Build: 2, Applied: 9, Since: 8, RowSeed: 1<<64 - 1, Rows: rows}
		if got, err := json.Marshal(want); err != nil || string(got) != text {
			t.Errorf("got %s, %v, want %s", got, err, text)
		}

		var got Checksums
		if err := json.Unmarshal([]byte(text), &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s is decoded as %+v, %v, want %+v", text, got, err, want)
		}
	}
}

// A busy replica of release 0.12 sends a Since above Applied, so that its peer does not checksum the current state.
func TestRelease012RequestWithoutCurrentState(t *testing.T) {
	own := &Checksums{Applied: 9, Since: 8}
	for text, want := range map[string]bool{`{"applied":9,"since":9}`: true, `{"applied":9,"since":10}`: false} {
		var other Checksums
		if err := json.Unmarshal([]byte(text), &other); err != nil || own.hasSameCommands(&other) != want {
			t.Errorf("%s: hasSameCommands = %t, %v, want %t", text, !want, err, want)
		}
	}
}

// Under writes, replicas can compare rows only if they compute them at the same index. The literal is that of release
// 0.12. Never change it.
func TestRelease012RowsAtTheStartOfAWindow(t *testing.T) {
	m := newEcho(true)
	m.group = 3
	feed(m, 1, 2, time.Second, 0)

	// Entry i has the Unix time 1000+i, and the next window of group 3 starts at 1007.
	m.windowWork = 1
	feed(m, 3, 30, time.Second, 0)
	if m.windowRows.Index != 6 {
		t.Errorf("the rows are those at index %d, want 6", m.windowRows.Index)
	}
}
