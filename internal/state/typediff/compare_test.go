package typediff_test

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/state/typediff"
	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/statemachine"
)

type (
	keyFirst   struct{ Key, Value string }
	valueFirst struct{ Value, Key string }

	treeBefore struct {
		Left, Right *treeBefore
		N           int
	}
	treeSwapped struct {
		Right, Left *treeSwapped
		N           int
	}
	treeLonger struct {
		Less, More *treeLonger
		N, Count   int
	}
	endlessBefore map[string]endlessBefore
	endlessAfter  map[string]endlessAfter

	plainLevel int
	textLevel  int
)

func (l textLevel) MarshalText() ([]byte, error) { return []byte(strconv.Itoa(int(l))), nil }

func (l *textLevel) UnmarshalText(text []byte) error {
	n, err := strconv.Atoi(string(text))
	*l = textLevel(n)
	return err
}

// typeAndCopy returns the type of v, and an addressable copy.
func typeAndCopy(t testing.TB, v any) (*value.Type, reflect.Value) {
	t.Helper()
	of, err := value.Of(reflect.TypeOf(v))
	if err != nil {
		t.Fatal(err)
	}
	c := reflect.New(reflect.TypeOf(v)).Elem()
	c.Set(reflect.ValueOf(v))
	return of, c
}

func layoutOf(t testing.TB, v any) value.Layout {
	t.Helper()
	of, _ := typeAndCopy(t, v)
	if err := of.Layout().Validate(); err != nil {
		t.Fatal(err)
	}
	return of.Layout()
}

func TestCompareFindsIncompatibleTypeChanges(t *testing.T) {
	type (
		ab       struct{ A, B int }
		inserted struct {
			Wait time.Duration
			A    int
		}
		retyped struct {
			Old keyFirst
			In  valueFirst
		}
	)
	for name, test := range map[string]struct {
		stored, now any
		want        string // the first difference; "" = none
	}{
		"swapped":             {keyFirst{"k", "v"}, valueFirst{}, "Key was field 1 and is now field 2"},
		"nested":              {struct{ In keyFirst }{keyFirst{Key: "k"}}, struct{ In valueFirst }{}, "keyFirst.Key was field 1 and is now field 2"},
		"elements":            {map[int]keyFirst{1: {"k", "v"}}, statemachine.Map[int, valueFirst]{}, "keyFirst.Key was field 1 and is now field 2"},
		"keys":                {map[keyFirst]int{{"k", "v"}: 1}, map[valueFirst]int{}, "keyFirst.Key was field 1 and is now field 2"},
		"recursive":           {treeBefore{Left: &treeBefore{}}, treeSwapped{}, "Left was field 1 and is now field 2"},
		"inserted":            {ab{1, 2}, struct{ A, X, B int }{}, "B was field 2 and is now field 3"},
		"inserted first":      {struct{ A int }{1}, inserted{}, "A was field 1 and is now field 2"},
		"inserted and longer": {struct{ In struct{ A int } }{struct{ A int }{1}}, struct{ X, In ab }{}, "In was field 1 and is now field 2"},
		"first removed":       {ab{1, 2}, struct{ B int }{}, "A was removed and B is now in its position"},
		"last removed":        {ab{1, 2}, struct{ A int }{}, "B is missing"},
		"int to string":       {struct{ A int }{1}, struct{ A string }{}, "A was int and is now string"},
		"float":               {float32(1), 1.0, "the type was float32 and is now float64"},
		"gains a method":      {plainLevel(1), textLevel(0), "and is now typediff_test.textLevel (with MarshalText)"},
		"loses a method":      {textLevel(1), "", "(with MarshalText) and is now string"},
		"becomes pointer":     {struct{ A int }{1}, struct{ A *int }{}, "A was int and is now *int"},
		"too large":           {int16(128), int8(0), "was int16 and is now int8"},
		"too small":           {int16(-129), int8(0), "was int16 and is now int8"},
		"negative":            {-1, uint(0), "was int and is now uint"},
		"longer array":        {[2]int{1}, [3]int{}, "was [2]int and is now [3]int"},
		"slice retyped":       {struct{ A, B []int }{B: []int{1}}, struct{ A, B []string }{}, "B[] was int and is now string"},
		"type of keys":        {map[int]int{1: 1}, map[string]int{}, "[key] was int and is now string"},
		"nil slice to int":    {[]int(nil), 0, "was []int and is now int"},

		"renamed":                      {keyFirst{"k", "v"}, struct{ Name, Text string }{}, ""},
		"added":                        {ab{1, 2}, struct{ A, B, C int }{}, ""},
		"name reused":                  {ab{1, 2}, struct{ Old, B, A int }{}, ""},
		"name reused for another type": {struct{ In keyFirst }{keyFirst{"k", "v"}}, retyped{}, ""},
		"reuse rolled back":            {retyped{Old: keyFirst{"k", "v"}}, struct{ In keyFirst }{}, ""},
		"recursive and renamed":        {treeBefore{Left: &treeBefore{N: 1}}, treeLonger{}, ""},
		"recursive map":                {endlessBefore{"a": {"b": nil}}, endlessAfter{}, ""},
		"Go map to Map":                {map[int]ab{1: {1, 2}}, statemachine.Map[int, ab]{}, ""},
		"named":                        {1, plainLevel(0), ""},
		"duration":                     {int64(1), time.Second, ""},
		"wider":                        {uint8(255), int16(0), ""},
		"narrower, and fits":           {[]int{127, -128}, []int8{}, ""},
		"array to slice":               {[2]int{1}, []int{}, ""},
		"unset last field removed":     {ab{A: 1}, struct{ A int }{}, ""},
		"no elements":                  {map[int]keyFirst{}, map[int]valueFirst{}, ""},
		"nil":                          {[]int(nil), map[int]int{}, ""},
	} {
		of, v := typeAndCopy(t, test.stored)
		encoded, err := of.Append(nil, v)
		if err != nil {
			t.Fatal(err)
		}
		c := typediff.Compare(of.Layout(), layoutOf(t, test.now))
		found := c.Find(encoded)
		if len(found) > 0 != (test.want != "") || len(found) > 0 && !strings.HasSuffix(found[0].What, test.want) {
			text, _ := json.Marshal(found)
			t.Errorf("%s: found %s, want %q", name, text, test.want)
		}
		now, into := typeAndCopy(t, test.now)
		if into.SetZero(); test.want == "" {
			if err := now.Parse(encoded, into); err != nil {
				t.Errorf("%s: no difference was found, but Parse failed: %v", name, err)
			}
		}
		merged := c.Merged()
		if again := typediff.Compare(merged, now.Layout()).Merged(); merged.Validate() != nil || !reflect.DeepEqual(again, merged) {
			t.Errorf("%s: Merged() = %v, then %v; want a valid, stable layout", name, merged, again)
		}
	}
}

// A value that does not match the recorded types was written by another binary, and is ignored.
func TestValueOfOtherTypesIsIgnored(t *testing.T) {
	of, v := typeAndCopy(t, keyFirst{"k", "v"})
	encoded, _ := of.Append(nil, v)
	for _, recorded := range []any{struct{ Value string }{}, struct{ Key, Value int }{}, 1, map[int]int{}} {
		if found := typediff.Compare(layoutOf(t, recorded), of.Layout()).Find(encoded); len(found) > 0 {
			t.Errorf("%T: %s", recorded, found[0].What)
		}
	}
}

func TestOnlyFieldsWithTheirInitialValueAreSkipped(t *testing.T) {
	type (
		oldSlot struct{ N int }
		newSlot struct{ N, Limit int }
		newItem newSlot
		old     struct {
			Slots [2]oldSlot
			List  []oldSlot
		}
		later struct {
			Slots [2]newSlot
			List  []newItem
			Limit int
			Rest  struct {
				Names map[string]float64
				Text  string
			}
		}
	)
	newState := func() (s later) {
		s.Slots[1].Limit, s.Limit = 3, 5
		s.Rest.Names, s.Rest.Text = map[string]float64{"a": 1.5}, strings.Repeat("x", 200<<10)
		return s
	}
	of, v := typeAndCopy(t, newState())
	initial := of.Initial(v)
	for missing, change := range map[string]func(*later){
		"":                            func(s *later) { s.Slots[1].N, s.List = 7, []newItem{{N: 1}} },
		"Limit":                       func(s *later) { s.Limit = 0 },
		"typediff_test.newSlot.Limit": func(s *later) { s.Slots[0].Limit, s.Slots[1].Limit = 3, 0 },
		"typediff_test.newItem.Limit": func(s *later) { s.List = []newItem{{Limit: 3}} },
		"Rest":                        func(s *later) { s.Rest.Names["a"] = 2.5 },
	} {
		state := newState()
		change(&state)
		var snapshot bytes.Buffer
		if err := of.Write(&snapshot, reflect.ValueOf(&state).Elem()); err != nil {
			t.Fatal(err)
		}
		reader, into := typeAndCopy(t, old{})
		if reader.Read(bytes.NewReader(snapshot.Bytes()), into) == nil {
			t.Errorf("%q: Read skipped fields with unknown initial values, want an error", missing)
		}
		err := reader.Read(value.Skipping(bytes.NewReader(snapshot.Bytes()), initial), into)
		if got := into.Interface().(old); err == nil != (missing == "") || err == nil && (got.Slots[1].N != 7 || got.List[0].N != 1) {
			t.Errorf("%q: read %v: %v", missing, got, err)
		}
		paths := ""
		found := typediff.Compare(of.Layout(), reader.Layout()).FindInState(&snapshot, initial, nil)
		for _, d := range found {
			paths += d.Path
		}
		if paths != missing {
			t.Errorf("found %q, want %q", paths, missing)
		}
	}
}

func TestDifferenceDeepInAStateIsFound(t *testing.T) {
	deep := &treeLonger{Count: 1}
	for range 20_000 {
		deep = &treeLonger{Less: deep}
	}
	of, v := typeAndCopy(t, deep)
	var snapshot bytes.Buffer
	if err := of.Write(&snapshot, v); err != nil {
		t.Fatal(err)
	}
	if found := typediff.Compare(of.Layout(), layoutOf(t, &treeBefore{})).FindInState(&snapshot, nil, nil); len(found) != 1 {
		t.Errorf("FindInState = %v, want one difference", found)
	}
}

func FuzzCompare(f *testing.F) {
	for _, v := range []any{treeBefore{}, map[keyFirst][2]textLevel{}} {
		text, _ := json.Marshal(layoutOf(f, v))
		f.Add(text, []byte{0x83, 0x81, 0x80, 0xf6, 1})
	}
	f.Fuzz(func(t *testing.T, text, encoded []byte) {
		var l value.Layout
		if json.Unmarshal(text, &l) != nil || l.Validate() != nil {
			return
		}
		own := layoutOf(t, treeLonger{})
		for _, c := range []*typediff.Comparison{typediff.Compare(l, own), typediff.Compare(own, l)} {
			c.Find(encoded)
			c.FindInState(bytes.NewReader(encoded), value.Initial{".3": "0"}, nil)
			if err := c.Merged().Validate(); err != nil {
				t.Error(err)
			}
		}
	})
}

func TestFindMove(t *testing.T) {
	type (
		order struct{ UserID, OwnerID, Count int }
		money struct {
			Cents    int
			Currency string
		}
		repriced struct {
			OldPrice int
			Price    money
		}
		widened struct {
			OldPrice int32
			Price    int64
		}
		appended struct {
			Price int
			PRICE money
		}
		respelled struct {
			OldPrice, Count int
			PRICE           money
		}
		counted struct {
			Price time.Duration
			Count int
		}
	)
	layoutOf := func(v any) value.Layout {
		codec, err := value.Of(reflect.TypeOf(v))
		if err != nil {
			t.Fatal(err)
		}
		return codec.Layout()
	}
	for _, test := range []struct {
		copied, original any
		isMove           bool
	}{
		{struct{ UserId, OwnerId, Total int }{}, order{}, false},
		{struct{ UserID, OwnerID, Count, Limit int32 }{}, order{}, false},
		{struct{ UserID, Count int32 }{}, order{}, true},
		{struct{ OwnerId int }{}, order{}, true},
		{struct{ OwnerId, UserId, Count int }{}, order{}, true},
		{map[string][]struct{ OwnerID, UserID int }{}, map[string][]order{}, true},
		{struct{ Count int32 }{}, counted{}, true},
		{struct{ Price int }{}, repriced{}, false},
		{repriced{}, struct{ Price int }{}, false},
		{struct{ Price int32 }{}, widened{}, false},
		{appended{}, struct{ Price int }{}, false},
		{struct{ Price, Count int }{}, respelled{}, false},
		{respelled{}, struct{ Price, Count int }{}, false},
		{struct{ UserID, OwnerID int }{}, struct{ OldUserID, OwnerID, UserID int }{}, false},
	} {
		move := typediff.FindMove(layoutOf(test.copied), layoutOf(test.original))
		if (move != nil) != test.isMove {
			t.Errorf("%T for %T: got %+v, want a move: %v", test.copied, test.original, move, test.isMove)
		}
	}
}

func TestRenamesWithoutAJSONNamePass(t *testing.T) {
	type (
		Before struct{ N int }
		After  struct{ N int }
		Other  struct{ M int }
		hidden struct {
			Hash string `json:"-"`
		}
		renamedHidden struct {
			Secret string `json:"-"`
		}
		tagged struct {
			After `json:"after"`
		}
	)
	for name, c := range map[string]struct {
		stored, current any
		isRejected      bool
	}{
		"hidden":                {hidden{}, renamedHidden{}, false},
		"hidden, from 0.14":     {struct{ Pass string }{}, hidden{}, false},
		"no longer hidden":      {hidden{}, struct{ Pass string }{}, false},
		"embedded":              {struct{ Before }{}, struct{ After }{}, false},
		"embedded, other field": {struct{ Before }{}, struct{ Other }{}, true},
		"embedded with a name":  {struct{ Item Before }{}, tagged{}, true},
	} {
		stored, _ := typeAndCopy(t, c.stored)
		current, _ := typeAndCopy(t, c.current)
		got := typediff.CompareStored(stored.StoredLayout(), current.StoredLayout()).Differences
		if (len(got) > 0) != c.isRejected {
			t.Errorf("%s: got %d differences, want a rejection: %v", name, len(got), c.isRejected)
		}
	}
}
