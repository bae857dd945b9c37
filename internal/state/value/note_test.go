package value_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/state/typediff"
	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/internal/system/memory"
	"github.com/connectraft/connect/statemachine"
)

type wallet struct {
	Balance int
	Parent  *wallet
}

// cents is written without its fraction of a cent.
type cents struct{ Micros int64 }

func (c cents) MarshalText() ([]byte, error) { return fmt.Append(nil, c.Micros/10000), nil }

func (c *cents) UnmarshalText(text []byte) error {
	_, err := fmt.Sscan(string(text), &c.Micros)
	c.Micros *= 10000
	return err
}

func mustLoad(t testing.TB, name string) *time.Location {
	zone, err := time.LoadLocation(name)
	if err != nil {
		t.Fatal(err)
	}
	return zone
}

// exactType returns the exact codec of a state, and the state's variable.
func exactType(t testing.TB, state any) (*value.Type, reflect.Value) {
	v := reflect.ValueOf(state).Elem()
	of, err := value.Of(v.Type())
	if err != nil {
		t.Fatal(err)
	}
	of.SetNotes(value.AllNotes)
	of.NewReadBack(reflect.New(v.Type()).Interface())
	return of, v
}

func writeExact(t *testing.T, state any) []byte {
	t.Helper()
	of, v := exactType(t, state)
	var encoded bytes.Buffer
	if err := of.Write(&encoded, v); err != nil {
		t.Fatal(err)
	}
	return encoded.Bytes()
}

func writePlain(t *testing.T, state any) []byte {
	t.Helper()
	of, v := exactType(t, state)
	of.SetNotes(value.NoNotes)
	var encoded bytes.Buffer
	if err := of.Write(&encoded, v); err != nil {
		t.Fatal(err)
	}
	return encoded.Bytes()
}

func readAs[S any](t *testing.T, encoded []byte) *S {
	t.Helper()
	state := new(S)
	of, v := exactType(t, state)
	if err := of.Read(bytes.NewReader(encoded), v); err != nil {
		t.Fatal(err)
	}
	return state
}

// noted has every kind of note.
type noted struct {
	ByID     map[int]*wallet
	Table    statemachine.Map[int, *wallet]
	Last     *wallet
	Totals   map[string]int
	Report   map[string]int
	Due      []time.Time
	Opens    struct{ time.Time }
	Owed     cents
	Payments []cents
}

func newNoted(t *testing.T) *noted {
	berlin := time.Date(2027, time.March, 1, 0, 0, 0, 0, mustLoad(t, "Europe/Berlin"))
	s := &noted{Last: &wallet{Balance: 7}, Totals: map[string]int{"ann": 1}, Owed: cents{19999}}
	s.ByID, s.Report = map[int]*wallet{1: s.Last, 2: {Parent: s.Last}}, s.Totals
	s.Table.Set(2, s.ByID[2])
	s.Due = []time.Time{berlin, berlin.In(time.FixedZone("JST", 9*3600)), berlin.UTC()}
	s.Opens.Time, s.Payments = berlin, []cents{{20000}, {5}}
	return s
}

func (s *noted) check(t *testing.T) {
	t.Helper()
	s.Last.Balance++
	s.Totals["ann"]++
	got := fmt.Sprint(s.ByID[1].Balance, s.ByID[2].Parent.Balance, s.Table.At(2) == s.ByID[2], s.Report,
		s.Due[0].AddDate(0, 1, 0), s.Due[1:], s.Opens.AddDate(0, 1, 0), s.Owed.Micros, s.Payments[1].Micros)
	const want = "8 8 true map[ann:2] 2027-04-01 00:00:00 +0200 CEST [2027-03-01 08:00:00 +0900 JST " +
		"2027-02-28 23:00:00 +0000 UTC] 2027-04-01 00:00:00 +0200 CEST 19999 5"
	if got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

// The golden files are those of release 0.14. Never regenerate them. The second has the labels of a
// state on disk, whose Map has no entries.
func TestRelease014Notes(t *testing.T) {
	withoutRows := newNoted(t)
	withoutRows.Table.Delete(2)
	of, v := exactType(t, withoutRows)
	segments, _, err := of.Outline(v).Segments()
	if err != nil {
		t.Fatal(err)
	}

	offsets, err := os.ReadFile("testdata/release-0.14/offsets")
	if err != nil {
		t.Fatal(err)
	}
	readAs[noted](t, offsets).check(t)
	readAs[noted](t, writeExact(t, newNoted(t))).check(t)

	written := bytes.Join(segments, value.AppendMapHeader(nil, 0))
	labels, err := os.ReadFile("testdata/release-0.14/labels")
	if err != nil || !bytes.Equal(written, labels) {
		t.Errorf("wrote %x, want %x (%v)", written, labels, err)
	}
	s := readAs[noted](t, labels)
	s.Table.Set(2, s.ByID[2])
	s.check(t)
}

func TestStatesWithoutLossesKeepTheirBytes(t *testing.T) {
	s := &noted{ByID: map[int]*wallet{1: {}, 2: {}}, Last: new(wallet), Totals: map[string]int{}, Report: map[string]int{},
		Due: []time.Time{{}, time.Unix(1, 0).UTC(), time.Unix(2, 0)}, Owed: cents{10000}, Payments: []cents{{}, {20000}}}
	s.Opens.Time = time.Unix(3, 0).UTC()
	if exact, plain := writeExact(t, s), writePlain(t, s); !bytes.Equal(exact, plain) {
		t.Errorf("got %x, want %x", exact, plain)
	}
}

func TestPlainEncodingHasNoNotes(t *testing.T) {
	exact, plain := writeExact(t, newNoted(t)), writePlain(t, newNoted(t))
	if got := value.AppendWithoutNotes(nil, exact); !bytes.Equal(got, plain) || len(plain) >= len(exact) {
		t.Errorf("got %x, want %x", got, plain)
	}

	of, v := exactType(t, newNoted(t))
	if command, err := of.Append(nil, v); err != nil || !bytes.Equal(command, plain) {
		t.Errorf("a command is %x (%v), want %x", command, err, plain)
	}
}

// The constructor of a new field may use a zone, or a constant that older fields share.
func TestUnsetFieldsWithNotesCanBeDropped(t *testing.T) {
	type old struct{ ByID map[int]*wallet }
	s := newNoted(t)
	of, v := exactType(t, s)
	initial := of.Initial(v)
	older, into := exactType(t, new(old))

	for _, isSet := range []bool{false, true} {
		if isSet {
			s.Last = &wallet{Balance: 8}
		}
		encoded := writeExact(t, s)
		err := older.Read(value.Skipping(bytes.NewReader(encoded), initial), into)
		found := typediff.Compare(of.Layout(), older.Layout()).FindInState(bytes.NewReader(encoded), initial, nil)
		if (err != nil) != isSet || (len(found) > 0) != isSet {
			t.Errorf("set: %t: Read returned %v, and FindInState %v", isSet, err, found)
		}
	}
}

func TestSharingSurvivesChangedTypes(t *testing.T) {
	type totals map[int]int
	type purse wallet
	type before struct {
		A, B, C *wallet
		D       *purse
		M, N    map[int]int
		O       totals
	}
	type after struct {
		A    []wallet
		B, C *wallet
		D    *purse
		M    statemachine.Map[int, int]
		N    map[int]int
		O    totals
	}
	w, m := &wallet{Balance: 1}, map[int]int{1: 1}
	s := readAs[after](t, writeExact(t, &before{w, w, w, (*purse)(w), m, m, m}))
	s.B.Balance++
	s.N[1]++
	if got := fmt.Sprint(s.A[0].Balance, s.C.Balance, s.D.Balance, s.M.At(1), s.O[1]); got != "1 2 2 1 2" {
		t.Errorf("got %s, want copies in A and M, and the rest shared", got)
	}
}

// The sizes cover several chunks of a bitmap, and targets that share a word of memory.
func TestManySharedPointers(t *testing.T) {
	type state struct{ First, Second []*uint8 }
	for _, count := range []int{1, 20, 5000} {
		s := new(state)
		for i := range count {
			s.First = append(s.First, new(uint8(i)))
		}
		for i := range count {
			s.Second = append(s.Second, s.First[i*7%count], new(uint8))
		}

		got, distinct := readAs[state](t, writeExact(t, s)), map[*uint8]bool{}
		for i := range count {
			distinct[got.First[i]], distinct[got.Second[2*i+1]] = true, true
			if got.Second[2*i] != got.First[i*7%count] {
				t.Fatalf("pointer %d of %d is a copy", i, count)
			}
		}
		if len(distinct) != 2*count {
			t.Errorf("got %d targets, want %d", len(distinct), 2*count)
		}
	}
}

type interior struct {
	Before   *wallet
	List     []wallet
	Flags    []bool
	Count    int
	Boxes    statemachine.Map[int, *[2]wallet]
	After    map[int]*wallet
	Flag     *bool
	Number   *int
	Accepted struct{ Rows []*wallet } `snapshot:"unchecked"`
}

func TestPointerIntoASliceOrStructFails(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*interior)
		field  string
	}{
		"before the slice": {func(s *interior) { s.Before = &s.List[1] }, "interior.Before"},
		"after the slice":  {func(s *interior) { s.After[0] = &s.List[0] }, "interior.After"},
		"the only element": {func(s *interior) { s.List = s.List[:1]; s.Before = &s.List[0] }, "interior.Before"},
		"a byte":           {func(s *interior) { s.Flag = &s.Flags[2] }, "interior.Flag"},
		"a first field":    {func(s *interior) { s.Number = &s.Before.Balance }, "interior.Number"},
		"a row of a Map":   {func(s *interior) { s.After[0] = &s.Boxes.At(0)[1] }, "interior.After"},
		"from a row":       {func(s *interior) { s.Boxes.At(0)[0].Parent = &s.List[0] }, ".Parent"},
		"a cycle":          {func(s *interior) { s.Before.Parent = s.Before }, ".Parent is part of a cycle"},

		"the state's field": {func(s *interior) { s.Number = &s.Count }, ""},
		"separate values":   {func(s *interior) { s.Flag, s.Number, s.After[0] = new(bool), new(int), s.Before }, ""},
		"next to the slice": {func(s *interior) { s.Flag, s.Flags = &s.Flags[0], s.Flags[1:] }, ""},
		"past its length":   {func(s *interior) { s.Before, s.List = &s.List[1], s.List[:1] }, ""},
		"another slice":     {func(s *interior) { s.Before, s.List = &s.List[1], nil }, ""},
		"unchecked":         {func(s *interior) { s.Accepted.Rows = []*wallet{&s.List[0]} }, ""},
	} {
		s := &interior{Before: new(wallet), List: make([]wallet, 2), Flags: make([]bool, 3), After: map[int]*wallet{}}
		s.Boxes.Set(0, new([2]wallet))
		test.change(s)
		of, v := exactType(t, s)
		frozen := value.NewFreezer(of).Freeze(v)

		for _, err := range []error{of.Write(io.Discard, v), frozen.Write(io.Discard)} {
			if (err == nil) != (test.field == "") || !strings.Contains(fmt.Sprint(err), test.field) {
				t.Errorf("%s: got %v, want the field %q", name, err, test.field)
			}
		}
		frozen.Close()
		if name != "a cycle" {
			writePlain(t, s)
		}
	}
}

// customZone returns a zone with one transition, whose name is not in the time zone database.
func customZone(t *testing.T) *time.Location {
	data := append([]byte("TZif"), make([]byte, 16)...)
	for _, n := range []uint32{0, 0, 0, 1, 1, 4, 0} { // the counts, and the time of the transition
		data = binary.BigEndian.AppendUint32(data, n)
	}
	zone, err := time.LoadLocationFromTZData("Ship", append(data, "\x00\x00\x00\x0e\x10\x00\x00SHP\x00"...))
	if err != nil {
		t.Fatal(err)
	}
	return zone
}

func TestUnknownZones(t *testing.T) {
	at := time.Unix(1e9, 0).In(customZone(t))
	of, v := exactType(t, &struct{ Due time.Time }{at})
	if err := of.Write(io.Discard, v); !strings.Contains(fmt.Sprint(err), `.Due has a time in the zone "Ship"`) {
		t.Errorf("Write returned %v", err)
	}

	type accepted struct {
		Due time.Time `snapshot:"unchecked"`
	}
	if got := readAs[accepted](t, writeExact(t, &accepted{at})).Due; got.String() != at.String() {
		t.Errorf("an unchecked time is %v, want %v", got, at)
	}

	encoded := writeExact(t, &accepted{at.In(mustLoad(t, "Asia/Tokyo"))})
	err := of.Read(bytes.NewReader(bytes.Replace(encoded, []byte("Tokyo"), []byte("Kyoto"), 1)), v)
	if !strings.Contains(fmt.Sprint(err), `"Asia/Kyoto", which this host does not know`) {
		t.Errorf("Read returned %v", err)
	}
}

// The search for a zone reads files, so a snapshot must not repeat it for each time.
func TestUnknownZoneIsSearchedOnce(t *testing.T) {
	type state struct {
		Due []time.Time `snapshot:"unchecked"`
	}
	const count = 100
	of, v := exactType(t, &state{slices.Repeat([]time.Time{time.Unix(1e9, 0).In(customZone(t))}, count)})

	allocations := testing.AllocsPerRun(1, func() {
		if err := of.Write(io.Discard, v); err != nil {
			t.Fatal(err)
		}
	})
	if allocations > 6*count { // each time still creates an error, which the tag discards
		t.Errorf("%v allocations for %d times", allocations, count)
	}
}

// A program may convert an unset deadline to its zone, and then format it or derive a key from it.
func TestZeroTimeKeepsItsZone(t *testing.T) {
	type row struct{ Due time.Time }
	type wrapper struct{ time.Time }
	type state struct {
		Due      time.Time
		Rows     []row // omits trailing zero fields
		Wrappers []struct{ Day wrapper }
	}
	zero := time.Time{}.In(mustLoad(t, "America/New_York"))
	s := &state{zero, []row{{zero}}, []struct{ Day wrapper }{{wrapper{zero}}}}

	if got := readAs[state](t, writeExact(t, s)); fmt.Sprint(got) != fmt.Sprint(s) {
		t.Errorf("got  %v\nwant %v", got, s)
	}
}

// wholeCents and namedCents are later versions of cents, which read its text.
type wholeCents struct{ Cents int64 }

func (c wholeCents) MarshalText() ([]byte, error) { return fmt.Append(nil, c.Cents), nil }

func (c *wholeCents) UnmarshalText(text []byte) error {
	_, err := fmt.Sscan(string(text), &c.Cents)
	return err
}

type namedCents struct {
	Micros int64
	Name   string
}

func (c namedCents) MarshalText() ([]byte, error) { return cents{c.Micros}.MarshalText() }

func (c *namedCents) UnmarshalText(text []byte) error {
	var read cents
	err := read.UnmarshalText(text)
	c.Micros = read.Micros
	return err
}

func TestStructWithAMarshalerMayChangeItsFields(t *testing.T) {
	encoded := writeExact(t, &[]cents{{19999}})
	if got := (*readAs[[]wholeCents](t, encoded))[0]; got.Cents != 1 {
		t.Errorf("after a change of the unit, got %d cents, want 1", got.Cents)
	}
	if got := (*readAs[[]namedCents](t, encoded))[0]; got.Micros != 19999 {
		t.Errorf("after a new field, got %d micros, want 19999", got.Micros)
	}
}

// The text omits a field. Its zero value must not become omitted, nor the constructor's.
func TestFieldsThatAMarshalerOmits(t *testing.T) {
	type state struct {
		Inline namedCents
		Rows   []struct{ Last namedCents }
		ByKey  map[namedCents]int
	}
	s := &state{Rows: []struct{ Last namedCents }{{namedCents{Name: "a"}}}, ByKey: map[namedCents]int{{Name: "b"}: 1, {}: 2}}
	restored := &state{Inline: namedCents{Name: "initial"}}
	of, v := exactType(t, restored)
	of.NewReadBack(restored)

	var encoded bytes.Buffer
	if err := of.Write(&encoded, reflect.ValueOf(s).Elem()); err != nil {
		t.Fatal(err)
	}
	if err := of.Read(&encoded, v); err != nil || !reflect.DeepEqual(restored, s) {
		t.Errorf("got %#v (%v), want %#v", restored, err, s)
	}
}

func TestCopiedMapThatAnElementShares(t *testing.T) {
	type state struct {
		Rows           statemachine.Map[int, map[int]int]
		Totals, Report map[int]int
	}
	s := &state{Totals: map[int]int{1: 1}}
	s.Report = s.Totals
	of, v := exactType(t, s)
	freezer, reserve := value.NewFreezer(of), func(int64) func() { return func() {} }
	write := func(w io.Writer) error {
		view := freezer.Copy(v, reserve)
		defer view.Close()
		s.Totals[1]++
		return view.Write(w)
	}

	var got bytes.Buffer
	if want := writeExact(t, s); write(&got) != nil || !bytes.Equal(got.Bytes(), want) {
		t.Errorf("the copy is %x, want %x", got.Bytes(), want)
	}
	s.Rows.Set(0, s.Totals)
	if err := write(io.Discard); err != contract.ErrCopyIsShared || freezer.Copy(v, reserve) != nil {
		t.Errorf("got %v, want ErrCopyIsShared and no further copy", err)
	}
}

// peakWriter records the highest value of memory.SnapshotBuffers.
type peakWriter struct{ peak int64 }

func (w *peakWriter) Write(p []byte) (int, error) {
	w.peak = max(w.peak, memory.SnapshotBuffers.Load())
	return len(p), nil
}

func TestSharingNeedsLittleMemory(t *testing.T) {
	const count = 100_000
	state := make([]*wallet, count)
	for i := range state {
		state[i] = &wallet{Balance: i}
	}

	for _, bytesEach := range []int64{2, 8} { // the second pass shares every wallet
		of, v := exactType(t, &state)
		var w peakWriter
		err := of.Write(&w, v)
		if left := memory.SnapshotBuffers.Load(); err != nil || w.peak == 0 || w.peak > bytesEach*count || left != 0 {
			t.Errorf("counted up to %d bytes, and %d at the end (%v)", w.peak, left, err)
		}
		state = append(state, state...)
	}
}

// The decoder must not record every pointer, as it does for the offsets of release 0.14.
func TestUnsharedPointersAreNotTracked(t *testing.T) {
	const count = 200_000
	type element = [2]int64 // with the race detector, a smaller one also takes 16 bytes
	state := new([count]*element)
	for i := range state {
		state[i] = new(element)
	}
	encoded := writeExact(t, &[]*[count]*element{state})

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	readAs[[]*[count]*element](t, encoded)
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 28*count {
		t.Errorf("allocated %d bytes for a state of %d", allocated, 24*count)
	}
}

func TestUncheckedTagKeepsTheStoredType(t *testing.T) {
	t.Parallel()
	type state struct{ Plan *wallet }
	before, _ := value.Of(reflect.TypeFor[state]())
	{
		type state struct {
			Plan *wallet `snapshot:"unchecked"`
		}
		after, _ := value.Of(reflect.TypeFor[state]())
		if !reflect.DeepEqual(before.Layout(), after.Layout()) || value.Form(before.Go()) != value.Form(after.Go()) {
			t.Errorf("the tag changed %v to %v", before.Layout(), after.Layout())
		}
	}
}

func TestPointerIntoALongSlice(t *testing.T) {
	const start, end = 5000, 1 << 20
	array := make([]bool, end+1)
	for index, isInside := range map[int]bool{start - 1: false, start: true, end / 2: true, end - 1: true, end: false} {
		of, v := exactType(t, &interior{Flags: array[start:end], Flag: &array[index]})

		var w peakWriter
		if err := of.Write(&w, v); (err != nil) != isInside || w.peak > 4096 {
			t.Errorf("pointer to element %d: got %v, with %d bytes for the search", index, err, w.peak)
		}
	}
}
