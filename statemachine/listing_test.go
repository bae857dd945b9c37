package statemachine_test

import (
	"encoding/json"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/protocol/listing"
	"github.com/connectraft/connect/statemachine"
)

type browsedState struct {
	Title string `json:"name"`
	Site  struct{ statemachine.Map[string, int] }
	Rooms statemachine.Map[int, *browsedRoom]
	Cells map[struct{ X, Y int }]string
	Hosts map[netip.Addr]bool
	Sizes map[int]string
	Chain *browsedLink
}

type browsedRoom struct {
	Tags  []string
	Users statemachine.Map[statemachine.Key, bool]
}

type browsedLink struct{ Next *browsedLink }

func newBrowsedState() *browsedState {
	s := &browsedState{Title: "t", Cells: map[struct{ X, Y int }]string{{1, 2}: "a", {1, 3}: "b"},
		Hosts: map[netip.Addr]bool{netip.IPv6Loopback(): true}, Sizes: map[int]string{-5: "a", 9: "b", 10: "c"}}
	for i, key := range []string{"", `"`, "a/b", "\xff\n"} {
		s.Site.Set(key, i)
	}
	room := &browsedRoom{Tags: []string{"x", "y"}}
	room.Users.Set(statemachine.NewKey("ann", "a"), true)
	room.Users.Set(statemachine.NewKey("anna"), true)
	s.Rooms.Set(-1, nil)
	s.Rooms.Set(9, room)
	s.Rooms.Set(10, new(browsedRoom))
	return s
}

func browsedMachine(t testing.TB, s *browsedState) statemachine.Machine {
	t.Helper()
	title := statemachine.Read("title", func(s *browsedState, _ struct{}) (string, error) { return s.Title, nil })
	m, err := statemachine.NewMachine(func() *browsedState { return s }, title)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func statePage(t testing.TB, m statemachine.Machine, r listing.Request) (page listing.Page) {
	t.Helper()
	r.Operation = listing.State
	query, _ := json.Marshal(r)
	response, err := m.Query(append([]byte{listing.QueryFormat}, query...))
	if err == nil {
		err = page.Decode(response)
	}
	if err != nil || len(page.Items) > r.Limit {
		t.Fatalf("got %d items for limit %d, error %v", len(page.Items), r.Limit, err)
	}
	return page
}

// stateRows returns the rows of all pages as path=value, or the reason for a rejection.
func stateRows(t *testing.T, m statemachine.Machine, r listing.Request) (rows []string) {
	t.Helper()
	for range 100 {
		page := statePage(t, m, r)
		if page.Invalid != "" {
			return []string{page.Invalid}
		}
		for _, item := range page.Items {
			var v listing.Value
			if err := json.Unmarshal(item, &v); err != nil {
				t.Fatal(err)
			}
			rows = append(rows, v.Path+"="+string(v.Value)+v.Omitted)
		}
		if r.Position = page.Next; page.Next == "" {
			return rows
		}
	}
	t.Fatalf("pagination did not terminate: %q", rows)
	return nil
}

func TestStatePaths(t *testing.T) {
	m := browsedMachine(t, newBrowsedState())
	for _, test := range []struct{ path, from, to, want string }{
		{path: "NAME", want: `/name="t"`},
		{path: "site", want: `/site/map/""=0 /site/map/"\""=1 /site/map/"a/b"=2 /site/map/"\xff\n"=3`},
		{path: "rooms/", want: `/rooms/-1=null /rooms/9/tags=["x","y"] /rooms/9/users/(ann,a)=true /rooms/9/users/(anna)=true ` +
			`/rooms/10={"tags":null,"users":{}}`},
		{path: "site/map", from: "a/", to: `"\xff"`, want: `/site/map/"a/b"=2`},
		{path: "rooms", to: "9", want: `/rooms/-1=null`},
		{path: "rooms/9/users", from: "sann!", to: "sann!~", want: `/rooms/9/users/(ann,a)=true`},
		{path: "rooms/9/users", from: "(ann)", to: "(ann)~", want: `/rooms/9/users/(ann,a)=true`},
		{path: "rooms/9/users/sanna!", want: `/rooms/9/users/(anna)=true`},
		{path: "rooms/9/tags", from: "1", want: `/rooms/9/tags/1="y"`},
		{path: "sizes", from: "-9", to: "10", want: `/sizes/-5="a" /sizes/9="b"`},
		{path: "cells", from: `{"x":1}`, want: `/cells/"{\"x\":1,\"y\":2}"="a" /cells/"{\"x\":1,\"y\":3}"="b"`},
		{path: `cells/{"x":1,"y":3}`, want: `/cells/"{\"x\":1,\"y\":3}"="b"`},
		{path: "hosts/::1", want: `/hosts/::1=true`},
		{path: "rooms/8"},
		{path: "rooms/-1/tags", from: "0"},
		{path: "rooms/9/tags/2"},
		{path: "sizes/8"},
		{path: "rooms/8/tag", want: "/rooms/8/: unknown field tag: want tags, users"},
		{path: "rooms/x", want: `/rooms/: key = "x": want an integer (int)`},
		{path: "rooms", to: "x", want: `/rooms/: key = "x": want an integer (int)`},
		{path: "rooms/9/tags/-1", want: "/rooms/9/tags/: index -1: want an integer of 0 or more"},
		{path: "name", from: "a", want: "/name/: a value of type string has no fields or keys"},
		{path: `site/map/"a`, want: `invalid quoting at \"a: want a path such as pages/"a/b"/title`},
	} {
		for _, limit := range []int{1, 2, 100} {
			r := listing.Request{Selection: listing.Selection{Path: test.path, From: test.from, To: test.to}, Limit: limit}
			if got := strings.Join(stateRows(t, m, r), " "); got != test.want {
				t.Errorf("%+v, limit %d:\n got %s\nwant %s", r.Selection, limit, got, test.want)
			}
		}
	}

	all := stateRows(t, m, listing.Request{Limit: 1})
	if len(all) != 14 {
		t.Errorf("rows = %q, want 14 rows", all)
	}
	for _, row := range all {
		r := listing.Request{Limit: 1}
		r.Path, _, _ = strings.Cut(row, "=")
		if got := stateRows(t, m, r); !slices.Equal(got, []string{row}) {
			t.Errorf("the path of %s selects %q", row, got)
		}
	}
}

type listedState struct {
	ByKey  statemachine.Map[statemachine.Key, int]
	ByText statemachine.Map[string, int]
	Chat   statemachine.Feed[string]
}

func listedMachine(t *testing.T, s *listedState) statemachine.Machine {
	t.Helper()
	size := statemachine.Read("size", func(s *listedState, _ struct{}) (int, error) { return s.ByKey.Len(), nil })
	m, err := statemachine.NewMachine(func() *listedState { return s }, size)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// wantRows checks the rows of a selection at several page sizes, and that the path of each row selects it.
func wantRows(t *testing.T, m statemachine.Machine, selection listing.Selection, want ...string) {
	t.Helper()
	for _, limit := range []int{1, 100} {
		if got := stateRows(t, m, listing.Request{Selection: selection, Limit: limit}); !slices.Equal(got, want) {
			t.Errorf("%+v, limit %d:\n got %s\nwant %s", selection, limit, got, want)
		}
	}
	for _, row := range want {
		r := listing.Request{Limit: 1}
		r.Path, _, _ = strings.Cut(row, "=")
		if got := stateRows(t, m, r); !slices.Equal(got, []string{row}) {
			t.Errorf("the path of %s selects %q", row, got)
		}
	}
}

func TestStatePrintsKeysAsParts(t *testing.T) {
	key := statemachine.NewKey
	for want, k := range map[string]statemachine.Key{
		`()`:                              key(),
		`(r1,7,-7,18446744073709551615)`:  key("r1", 7, -7, uint64(math.MaxUint64)),
		`(zoë,true,null,2e+00,-5e-01)`:    key("zoë", true, nil, 2.0, -0.5),
		`(2026-01-02T03:04:05.006Z,::1)`:  key(time.Date(2026, 1, 2, 3, 4, 5, 6e6, time.UTC), netip.IPv6Loopback()),
		`"(a b/c)"`:                       key("a b/c"),
		`"(\"7\",\"true\",\"::1\",\"\")"`: key("7", "true", "::1", ""),
		`"(\"a\\x2cb\\x29\",\"\\xff\")"`:  key("a,b)", []byte{0xff}),
		`()(1)`:                           "(1)",
	} {
		s := new(listedState)
		s.ByKey.Set(k, 1)
		wantRows(t, listedMachine(t, s), listing.Selection{Path: "byKey"}, "/byKey/"+want+"=1")
	}

	s := new(listedState)
	s.ByText.Set("(1)", 1)
	s.ByText.Set(string(key("a")), 2)
	wantRows(t, listedMachine(t, s), listing.Selection{Path: "byText"}, "/byText/(1)=1", "/byText/sa!=2")
}

func TestStatePrintsTheRetainedEventsOfFeeds(t *testing.T) {
	s, meta := new(listedState), statemachine.Meta{Time: time.Unix(1, 0)}
	for _, topic := range []string{"a", "ab", "deleted", "z"} {
		for range 10 {
			s.Chat.Append(meta, topic, "in "+topic, statemachine.Retention{Age: time.Hour})
		}
		s.Chat.Trim(topic, 8) // most of these stay stored
	}
	s.Chat.Delete("deleted")
	s.Chat.Trim("ab", 9)
	row := func(topic string, offset int) string {
		return fmt.Sprintf(`/chat/(%s,%d)={"offset":%[2]d,"time":"1970-01-01T00:00:01Z","cursor":"%[2]d-1000000000","data":"in %[1]s"}`,
			topic, offset)
	}

	m := listedMachine(t, s)
	wantRows(t, m, listing.Selection{Path: "chat"}, row("a", 9), row("a", 10), row("ab", 10), row("z", 9), row("z", 10))
	wantRows(t, m, listing.Selection{Path: "chat", From: "(a)", To: "(a)~"}, row("a", 9), row("a", 10))
	wantRows(t, m, listing.Selection{Path: "chat", From: "(a)~", To: "(z,10)"}, row("ab", 10), row("z", 9))
	wantRows(t, m, listing.Selection{Path: "chat/(z,9)/data"}, `/chat/(z,9)/data="in z"`)
	wantRows(t, m, listing.Selection{Path: "chat/(z,8)/data"})
}

func TestStateCursorSurvivesDeletion(t *testing.T) {
	s := newBrowsedState()
	m, r := browsedMachine(t, s), listing.Request{Selection: listing.Selection{Path: "rooms"}, Limit: 3}
	r.Position = statePage(t, m, r).Next
	s.Rooms.Delete(9)
	if got := stateRows(t, m, r); len(got) != 1 || !strings.HasPrefix(got[0], "/rooms/10=") {
		t.Errorf("rows after %s = %q, want only /rooms/10", r.Position, got)
	}
}

func TestStatePagesAreBounded(t *testing.T) {
	s := &browsedState{Title: strings.Repeat("x", 2<<20), Sizes: map[int]string{}, Chain: new(browsedLink)}
	s.Chain.Next = s.Chain
	for i := range 10_001 {
		s.Sizes[i] = "v"
	}
	s.Rooms.Set(1, &browsedRoom{Tags: slices.Repeat([]string{s.Title[:listing.PageBytes/2]}, 1000)})
	m, r := browsedMachine(t, s), listing.Request{Limit: listing.ItemsMax}
	for path, want := range map[string]string{"name": "exceeds", "sizes": "10001 entries", "sizes/7": `"v"`, "chain": "too deeply"} {
		r.Path = path
		if got := stateRows(t, m, r); len(got) != 1 || !strings.Contains(got[0], want) {
			t.Errorf("%s: got %.200q, want %q", path, got, want)
		}
	}
	r.Path = "rooms"
	if page := statePage(t, m, r); len(page.Items) != 2 || page.Next != "/1/tags/2" {
		t.Errorf("got %d items, Next = %q; want 2, /1/tags/2", len(page.Items), page.Next)
	}
}

func TestTimersAll(t *testing.T) {
	var timers statemachine.Timers[string]
	for i, key := range []string{"d", "c", "b", "a"} {
		timers.Set(key, time.Unix(int64(i), 0))
	}
	got := ""
	for key, at := range timers.All() {
		got += fmt.Sprint(key, at.Unix())
		timers.Delete("b")
		if key == "c" {
			break
		}
	}
	if got != "a3c1" {
		t.Errorf("got %s, want a3c1", got)
	}
}

// The time for a page must not depend on the size of the Map.
func BenchmarkStatePage(b *testing.B) {
	for _, size := range []int{2000, 2_000_000} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			s, room := new(browsedState), &browsedRoom{Tags: []string{"x", "y"}}
			for i := range size {
				s.Rooms.Set(i, room)
			}
			m := browsedMachine(b, s)
			for b.Loop() {
				statePage(b, m, listing.Request{Position: fmt.Sprint("/rooms/", size/2), Limit: listing.ItemsMax})
			}
		})
	}
}
