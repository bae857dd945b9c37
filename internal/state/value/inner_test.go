package value_test

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/statemachine"
)

// day is written without its time of day.
type day time.Time

func (d day) MarshalText() ([]byte, error) { return []byte(time.Time(d).Format(time.DateOnly)), nil }

func (d *day) UnmarshalText(text []byte) error {
	read, err := time.Parse(time.DateOnly, string(text))
	*d = day(read)
	return err
}

type (
	counters = statemachine.Map[int, int]
	purchase struct {
		Modified *int
		Created  int
		Slots    [2]struct {
			Count int
			Total *int
		}
		Current *struct {
			Count int
			Total *int
		}
	}
	// shop has the notes that level 15 adds.
	shop struct {
		Orders  statemachine.Map[int, *purchase]
		Last    *purchase
		Count   int
		Counter *int
		Rooms   statemachine.Map[int, struct{ Seats counters }]
		Lobby   []counters
		Due     []day
	}
)

func newShop(t *testing.T) *shop {
	s, p := new(shop), new(purchase)
	p.Modified, p.Slots[1].Total, p.Current = &p.Created, &p.Created, &p.Slots[1]
	s.Orders.Set(1, p)
	s.Last, s.Counter = p, &s.Count

	var seats counters
	seats.Set(1, 1)
	s.Rooms.Set(1, struct{ Seats counters }{seats})
	s.Rooms.Set(2, struct{ Seats counters }{seats})
	s.Lobby = []counters{seats, {}, {}}

	s.Due = []day{day(time.Date(2027, time.March, 1, 13, 0, 0, 0, mustLoad(t, "Europe/Berlin")))}
	return s
}

func (s *shop) check(t *testing.T) {
	t.Helper()
	p, room, other := s.Orders.At(1), s.Rooms.At(1), s.Rooms.At(2)
	s.Last.Created++
	p.Slots[1].Count++
	s.Count++
	room.Seats.Set(2, 2)
	s.Lobby[1].Set(1, 1)

	got := fmt.Sprint(*p.Modified, *p.Current.Total, p.Current.Count, *s.Counter,
		other.Seats.Len(), s.Lobby[0].Len(), s.Lobby[2].Len(), time.Time(s.Due[0]).AddDate(0, 1, 0))
	if want := "1 1 1 1 2 2 0 2027-04-01 13:00:00 +0200 CEST"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

// The golden file is that of release 0.15. Never regenerate it.
func TestRelease015Notes(t *testing.T) {
	written := writeExact(t, newShop(t))
	golden, err := os.ReadFile("testdata/release-0.15/notes")
	if err != nil || !bytes.Equal(written, golden) {
		t.Fatalf("wrote %x, want %x (%v)", written, golden, err)
	}
	readAs[shop](t, golden).check(t)
}

func TestFrozenStateKeepsItsSharing(t *testing.T) {
	s := newShop(t)
	want := writeExact(t, s)
	of, v := exactType(t, s)
	freezer := value.NewFreezer(of)
	view := freezer.Freeze(v)
	defer view.Close()

	freezer.LockForCommand()
	s.Orders.At(1).Modified, s.Counter = new(int), nil
	room := s.Rooms.At(1)
	room.Seats.Delete(1) // empties room 2 too
	freezer.Unlock()

	var got bytes.Buffer
	if err := view.Write(&got); err != nil || !bytes.Equal(got.Bytes(), want) {
		t.Errorf("got %x (%v), want %x", got.Bytes(), err, want)
	}
}

func TestFirstNotesHaveNothingNew(t *testing.T) {
	s := newShop(t)
	of, v := exactType(t, s)
	of.SetNotes(value.FirstNotes)
	if err := of.Write(io.Discard, v); !strings.Contains(fmt.Sprint(err), "has a pointer into") {
		t.Errorf("an inner pointer gives %v", err)
	}

	of, v = exactType(t, &s.Due)
	of.SetNotes(value.FirstNotes)
	var got bytes.Buffer
	if err := of.Write(&got, v); err != nil || !bytes.Equal(got.Bytes(), writePlain(t, &s.Due)) {
		t.Errorf("a day is %x (%v), want no note", got.Bytes(), err)
	}
}

func TestInnerPointerSurvivesChangedTypes(t *testing.T) {
	type before struct {
		Count, Other int
		A, B         *int
	}
	type after struct {
		Count int
		Other int32
		A, B  *int
		Added string
	}
	p := &before{Count: 1, Other: 2}
	p.A, p.B = &p.Count, &p.Other

	got := (*readAs[[]*after](t, writeExact(t, &[]*before{p})))[0]
	if got.A != &got.Count || *got.B != 2 {
		t.Errorf("got %+v, want A inside, and a copy in B", got)
	}
}

func TestPointersThatAreNotInnerFail(t *testing.T) {
	type state struct {
		Numbers []int
		Prices  []cents
		Items   []purchase
		Order   *purchase
		Array   *[4]int
		Pair    *[2]int
		Micros  *int64
		Number  *int
	}
	for name, test := range map[string]struct {
		change func(*state)
		fails  bool
	}{
		"an array in a slice":       {func(s *state) { s.Pair = (*[2]int)(s.Numbers[1:]) }, true},
		"a slice of an array":       {func(s *state) { s.Numbers = s.Array[3:] }, true},
		"an array in an array":      {func(s *state) { s.Pair = (*[2]int)(s.Array[1:]) }, true},
		"a marshaler's field":       {func(s *state) { s.Micros = &s.Prices[0].Micros }, true},
		"its own element":           {func(s *state) { s.Items[0].Modified = &s.Items[0].Created }, true},
		"another struct's field":    {func(s *state) { s.Number = &s.Order.Created }, true},
		"an array before the slice": {func(s *state) { s.Pair, s.Numbers = (*[2]int)(s.Numbers[1:]), s.Numbers[3:] }, false},
		"an array after the slice":  {func(s *state) { s.Pair, s.Numbers = (*[2]int)(s.Numbers[3:]), s.Numbers[:3] }, false},
	} {
		s := &state{Numbers: make([]int, 5), Prices: make([]cents, 1), Items: make([]purchase, 1)}
		s.Order, s.Array = new(purchase), new([4]int)
		test.change(s)
		of, v := exactType(t, s)
		if err := of.Write(io.Discard, v); (err != nil) != test.fails {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestCopyOfAMapFieldFails(t *testing.T) {
	type state struct {
		Current counters
		History []counters
		Active  *counters
	}
	s := new(state)
	s.Current.Set(1, 1)
	s.Active = &s.Current
	if got := readAs[state](t, writeExact(t, s)); got.Active != &got.Current {
		t.Error("a pointer to the field has become a copy")
	}

	s.History = append(s.History, s.Current)
	of, v := exactType(t, s)
	view := value.NewFreezer(of).Freeze(v)
	defer view.Close()
	for _, err := range []error{of.Write(io.Discard, v), view.Write(io.Discard)} {
		if !strings.Contains(fmt.Sprint(err), "state.History is a copy of value_test.state.Current") {
			t.Errorf("got %v", err)
		}
	}

	s.Current = counters{}
	writeExact(t, s)
}

func TestDefinedTimeKeepsItsValue(t *testing.T) {
	type state struct {
		Inline day
		Rows   []struct{ Last day }
	}
	local := time.Unix(1e9, 0)
	s := &state{day(local), []struct{ Last day }{{day(time.Time{}.Add(time.Hour))}}}

	got := readAs[state](t, writeExact(t, s))
	isSameLocal := time.Time(got.Inline).Format(time.RFC3339) == local.Format(time.RFC3339)
	if !isSameLocal || !reflect.DeepEqual(got.Rows, s.Rows) {
		t.Errorf("got %v and %v", time.Time(got.Inline), time.Time(got.Rows[0].Last))
	}
}
