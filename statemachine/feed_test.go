package statemachine_test

import (
	"bytes"
	"errors"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/state/diskstate"
	"github.com/connectraft/connect/internal/state/typed"
	sm "github.com/connectraft/connect/statemachine"
)

type journal struct{ Lines sm.Feed[[]byte] }

// journalEdit deletes a topic if requested, appends Text to it Times times, and then trims it.
type journalEdit struct {
	Topic, Text string
	Times       int
	Keep        sm.Retention
	Trim        uint64
	Delete      bool
}

var (
	editJournal = sm.Write("edit", func(s *journal, meta sm.Meta, a journalEdit) (last uint64, _ error) {
		if a.Delete {
			s.Lines.Delete(a.Topic)
		}
		for range a.Times {
			last = s.Lines.Append(meta, a.Topic, []byte(a.Text), a.Keep)
		}
		s.Lines.Trim(a.Topic, a.Trim)
		return last, nil
	})
	readJournal = sm.ReadFeed("lines", func(s *journal) *sm.Feed[[]byte] { return &s.Lines })
)

// journalReplica applies one log entry per second.
type journalReplica struct {
	sm.Machine
	t      *testing.T
	second int64
}

func forEachStorage(t *testing.T, test func(*testing.T, *journalReplica)) {
	for _, storage := range []string{"memory", "disk"} {
		t.Run(storage, func(t *testing.T) {
			m := must[sm.Machine](t)(sm.NewMachine(func() *journal { return new(journal) }, editJournal, readJournal))
			if storage == "disk" {
				disk := must[*diskstate.Machine](t)(diskstate.New(m, diskstate.Options{NoSync: true}))
				if _, err := disk.Open(t.TempDir()); err != nil {
					t.Fatal(err)
				}
				defer disk.Close()
				m = disk
			}
			test(t, &journalReplica{Machine: m, t: t})
		})
	}
}

func (r *journalReplica) apply(command []byte) {
	r.second++
	must[[]byte](r.t)(r.Apply(sm.Meta{Index: uint64(r.second), Time: time.Unix(r.second, 0)}, command))
}

func (r *journalReplica) edit(e journalEdit) {
	r.apply(must[sm.Request](r.t)(editJournal.With(e)).Command)
}

func (r *journalReplica) read(a sm.FeedArgs) (sm.FeedPage[[]byte], error) {
	return readJournal.DecodeResponse(must[[]byte](r.t)(r.Query(must[sm.Request](r.t)(readJournal.With(a)).Command)))
}

// expect checks the number of events in the page after a cursor, and returns the next cursor.
func (r *journalReplica) expect(after sm.Cursor, count int, wantErr error) sm.Cursor {
	r.t.Helper()
	page, err := r.read(sm.FeedArgs{After: after})
	if len(page.Events) != count || !errors.Is(err, wantErr) {
		r.t.Fatalf("after %q: got %d events, %v; want %d, %v", after, len(page.Events), err, count, wantErr)
	}
	return page.Cursor
}

// save returns a function that restores the current state, and the size of that state.
func (r *journalReplica) save() (restore func(), size int) {
	var snapshot bytes.Buffer
	if err := r.Snapshot(&snapshot); err != nil {
		r.t.Fatal(err)
	}
	return func() {
		if err := r.Restore(&snapshot); err != nil {
			r.t.Fatal(err)
		}
	}, snapshot.Len()
}

func TestFeedCursors(t *testing.T) {
	forEachStorage(t, func(t *testing.T, r *journalReplica) {
		start := r.expect(sm.FeedEnd, 0, nil)
		r.edit(journalEdit{Times: 2})
		kept := r.expect(start, 2, nil)
		restore, _ := r.save()
		r.edit(journalEdit{Times: 1})
		lost := r.expect(kept, 1, nil)

		restore()
		for appended := range 3 { // the lost offset is beyond the end, at the end, and before the end
			r.expect(lost, 0, sm.ErrHistoryReset)
			r.expect(kept, appended, nil)
			r.edit(journalEdit{Times: 1})
		}
		r.edit(journalEdit{Trim: 2})
		r.expect(start, 0, sm.ErrTrimmed)
		r.expect("", 3, nil)
		end := r.expect(kept, 3, nil)
		r.edit(journalEdit{Trim: 3})
		r.expect(kept, 0, sm.ErrTrimmed)
		r.expect(lost, 0, sm.ErrHistoryReset)
		r.expect(sm.AfterOffset(3), 2, nil)
		r.expect(sm.AfterOffset(math.MaxUint64), 0, sm.ErrHistoryReset)

		r.edit(journalEdit{Trim: math.MaxUint64})
		if got := r.expect("", 0, nil); got != end || end != "5-5000000000" {
			t.Errorf("cursor of the emptied topic = %q, cursor of its last event = %q; want both 5-5000000000", got, end)
		}
		r.edit(journalEdit{Times: 1})
		r.expect(end, 1, nil)
	})
}

func TestFeedRetentionMatchesAModel(t *testing.T) {
	forEachStorage(t, func(t *testing.T, r *journalReplica) {
		type topic struct {
			seconds []int64
			trimmed int
			age     time.Duration
		}
		random := rand.New(rand.NewPCG(1, 2))
		names, topics := []string{"", "a", "a!0", "\xff"}, make([]topic, 4)
		ages := []time.Duration{0, -1, 3 * time.Second, 20 * time.Second, math.MaxInt64}
		expire := func() {
			for i := range topics {
				m := &topics[i]
				for m.age > 0 && m.trimmed < len(m.seconds) && time.Duration(r.second-m.seconds[m.trimmed])*time.Second >= m.age {
					m.trimmed++
				}
			}
		}
		for step := range 600 {
			i := random.IntN(len(names))
			m := &topics[i]
			e := journalEdit{Topic: names[i], Text: names[i], Times: 1 + random.IntN(4), Trim: uint64(random.IntN(len(m.seconds) + 6)),
				Keep: sm.Retention{Count: 5 * random.IntN(3), Age: ages[random.IntN(len(ages))]}}
			e.Delete = random.IntN(20) == 0
			r.edit(e)
			expire()
			if e.Delete {
				*m = topic{}
			}
			m.seconds, m.age = append(m.seconds, slices.Repeat([]int64{r.second}, e.Times)...), e.Keep.Age
			m.trimmed = max(m.trimmed, min(int(e.Trim), len(m.seconds)))
			if e.Keep.Count > 0 {
				m.trimmed = max(m.trimmed, len(m.seconds)-e.Keep.Count)
			}
			if step%50 == 0 {
				restore, _ := r.save()
				restore()
			}
			r.apply(typed.Tick())
			expire()
			for i, m := range topics {
				page, err := r.read(sm.FeedArgs{Topic: names[i]})
				matches := func(e sm.FeedEvent[[]byte], second int64) bool {
					return e.Time.Unix() == second && string(e.Data) == names[i]
				}
				if err != nil || !slices.EqualFunc(page.Events, m.seconds[m.trimmed:], matches) {
					t.Fatalf("step %d, topic %q: got %v, %v; want the times %v", step, names[i], page, err, m.seconds[m.trimmed:])
				}
			}
		}
	})
}

func TestFeedFreesALargeTrimOverSeveralEntries(t *testing.T) {
	forEachStorage(t, func(t *testing.T, r *journalReplica) {
		r.edit(journalEdit{Times: 2500, Trim: 2499})
		r.expect("", 1, nil)
		restore, _ := r.save()
		restore()
		ticks := 0
		for ; ticks < 10 && !typed.As[interface{ NextWake() time.Time }](r.Machine).NextWake().IsZero(); ticks++ {
			r.apply(typed.Tick())
		}
		if _, size := r.save(); ticks != 3 || size > 200 {
			t.Errorf("state size = %d bytes after %d ticks, want at most 200 after 3", size, ticks)
		}
	})
}

func TestFeedPagesAreBounded(t *testing.T) {
	forEachStorage(t, func(t *testing.T, r *journalReplica) {
		r.edit(journalEdit{Times: 1001})
		r.edit(journalEdit{Times: 2, Text: strings.Repeat("x", 300<<10)})
		var cursor sm.Cursor
		for _, count := range []int{1000, 2, 1, 0} {
			cursor = r.expect(cursor, count, nil)
		}
		for limit, want := range map[int]int{7: 7, math.MaxInt: 1000} {
			if page, err := r.read(sm.FeedArgs{Limit: limit}); err != nil || len(page.Events) != want || !page.More {
				t.Errorf("limit %d: got %d events, %v", limit, len(page.Events), err)
			}
		}
	})
}

// The events of a page are encoded separately. The limits cover each size of a list's head, and pages with and without More.
func TestFeedPageHasTheEncodingOfItsType(t *testing.T) {
	forEachStorage(t, func(t *testing.T, r *journalReplica) {
		r.edit(journalEdit{Times: 299, Text: "line"})
		r.edit(journalEdit{Times: 1}) // an event whose data is omitted
		d := readJournal.Declaration()
		for _, limit := range []int{1, 23, 24, 255, 256, 300} {
			got := must[[]byte](t)(r.Query(must[sm.Request](t)(readJournal.With(sm.FeedArgs{Limit: limit})).Command))
			page := must[sm.FeedPage[[]byte]](t)(readJournal.DecodeResponse(got))
			want := must[[]byte](t)(d.AppendResponse(nil, reflect.ValueOf(&page).Elem(), nil))
			if len(page.Events) != limit || !bytes.Equal(got, want) {
				t.Fatalf("limit %d: got %d events in %x, want %x", limit, len(page.Events), got, want)
			}
			if cursor := d.FeedCursor(got); sm.Cursor(cursor) != page.Events[limit-1].Cursor {
				t.Errorf("limit %d: got the cursor %q, want that of the last event", limit, cursor)
			}
		}
	})
}

func TestFeedHidesTrimmedEventsFromCommands(t *testing.T) {
	var f sm.Feed[uint64]
	for i := range uint64(10) {
		f.Append(sm.Meta{}, "a", 10*(i+1), sm.Retention{})
	}
	f.Trim("a", 8)
	var got []uint64
	for offset, event := range f.From("a", 0) {
		got = append(got, offset, event)
	}
	_, found := f.Get("a", 8)
	if trimmed, last := f.Bounds("a"); found || trimmed != 8 || last != 10 || !slices.Equal(got, []uint64{9, 90, 10, 100}) {
		t.Errorf("found = %v, Bounds = %d, %d, events = %v; want false, 8, 10, [9 90 10 100]", found, trimmed, last, got)
	}
}

func TestFeedBehindAPointerIsRejected(t *testing.T) {
	type state struct{ Lines *sm.Feed[int] }
	_, err := sm.NewMachine(func() *state { return new(state) }, sm.ReadFeed("lines", func(s *state) *sm.Feed[int] { return s.Lines }))
	if err == nil || !strings.Contains(err.Error(), "state.Lines: Feed must be") {
		t.Errorf("NewMachine = %v, want an error about state.Lines", err)
	}
}

func TestDeletedTopicIsPurged(t *testing.T) {
	forEachStorage(t, func(t *testing.T, r *journalReplica) {
		r.edit(journalEdit{Topic: "other", Times: 3})
		_, before := r.save()
		r.edit(journalEdit{Times: 3500, Keep: sm.Retention{Age: time.Hour}})
		cursor := r.expect("", 1000, nil)
		r.edit(journalEdit{Delete: true})
		r.expect(cursor, 0, sm.ErrHistoryReset)
		r.expect("", 0, nil)

		r.edit(journalEdit{Times: 1200}) // overwrites events that are still stored
		restore, _ := r.save()
		restore()
		r.apply(typed.Tick())
		r.expect(cursor, 0, sm.ErrHistoryReset)
		r.expect(r.expect("", 1000, nil), 200, nil)

		r.edit(journalEdit{Delete: true})
		r.apply(typed.Tick())
		r.apply(typed.Tick())
		if _, size := r.save(); size != before {
			t.Errorf("the state has %d bytes, want %d", size, before)
		}
	})
}

func TestTopicReusedAtTheSameTimeRejectsOldCursors(t *testing.T) {
	forEachStorage(t, func(t *testing.T, r *journalReplica) {
		r.edit(journalEdit{Times: 2})
		for range 3 {
			cursor := r.expect("", 2, nil)
			r.second--
			r.edit(journalEdit{Delete: true, Times: 2})
			r.expect(cursor, 0, sm.ErrHistoryReset)
		}
	})
}

func TestFeedHidesDeletedEventsFromCommands(t *testing.T) {
	var f sm.Feed[uint64]
	f.Append(sm.Meta{}, "a", 7, sm.Retention{})
	f.Delete("a")
	if event, found := f.Get("a", 1); found {
		t.Errorf("got the deleted event %d", event)
	}
}

// An event keeps its time even if it is earlier than the previous event's. Release 0.5 stored such times, so a replay must too.
func TestFeedKeepsTheTimeOfABackdatedEvent(t *testing.T) {
	var f sm.Feed[uint64]
	want := []int64{100, 50}
	for _, at := range want {
		f.Append(sm.Meta{Time: time.Unix(0, at)}, "a", 7, sm.Retention{})
	}
	var got []int64
	f.Stored().Each(func(key, entry reflect.Value) {
		if strings.HasPrefix(key.String(), "e/") {
			got = append(got, entry.FieldByName("UnixNano").Int())
		}
	})
	if !slices.Equal(got, want) {
		t.Errorf("the events have the times %v, want %v", got, want)
	}
}
