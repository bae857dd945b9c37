// Jsontypes is a service with every kind of JSON value. The TypeScript test in internal/test/clients calls it.
package main

import (
	"encoding/json"
	"math"
	"math/big"
	"net/netip"
	"net/url"
	"time"

	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// Item covers every supported field type and JSON tag option.
type Item struct {
	ID       uint64    `json:"id,string"`
	Done     *bool     `json:"done,string"`
	Note     string    `json:"note,omitempty"`
	Due      time.Time `json:"due,omitzero"`
	Problem  Error     `json:"problem,omitempty"` // a struct is never empty
	Rank     int8
	Weight   float64
	At       time.Time
	For      time.Duration
	Data     []byte
	Address  netip.Addr // has MarshalText
	Link     *url.URL   // has only MarshalBinary
	Pair     [2]byte
	Tags     []string
	Set      map[int]struct{}
	Counts   statemachine.Map[string, int]
	Children []Item
	Tree     Tree
}

// Tree is a recursive type that is not a struct.
type Tree map[string]Tree

// Error has the same name as the schema of Connect's errors.
type Error struct{ Line int }

// Page is a generic type with a binary cursor.
type Page[T any] struct {
	Items []T
	Next  []byte
}

// Tagged has the forms of encoding/json.
type Tagged struct {
	Audit  `connect:"json"`
	Hash   string          `json:"-" connect:"json"`
	Doc    json.RawMessage `json:"doc" connect:"json"`
	Total  *big.Int        `json:"total" connect:"json"`
	Audits []Audit         `json:"audits" connect:"json"`
	Plain  Audit           `connect:"plain"`
}

// Audit is used in both forms.
type Audit struct {
	By   string `json:"by"`
	For  time.Duration
	Salt string `json:"-"`
}

type state struct{ Names []string }

type addArgs struct {
	Name string
	User string `connect:"user"`
}

type listArgs struct {
	From []byte `connect:"base64"`
}

var errFull = statemachine.NewError("FULL", "the list is full")

func (s *state) add(_ statemachine.Meta, a addArgs) (int, error) {
	if len(s.Names) == 2 {
		return len(s.Names), errFull
	}
	s.Names = append(s.Names, a.Name+" by "+a.User)
	return len(s.Names), nil
}

// list returns one name per page. The length of the cursor is the position.
func (s *state) list(a listArgs) (p Page[string], _ error) {
	if i := len(a.From); i < len(s.Names) {
		p = Page[string]{s.Names[i : i+1], append(a.From, 0xfb)}
	}
	return p, nil
}

func main() {
	server.Main(server.Typed(func() *state { return new(state) },
		statemachine.Write("add", (*state).add),
		statemachine.Read("list", (*state).list),
		statemachine.Read("echo", func(_ *state, item Item) (Item, error) { return item, nil }),
		statemachine.Read("tagged", func(_ *state, t Tagged) (Tagged, error) { return t, nil }),
		statemachine.Read("sqrt", func(_ *state, x float64) (float64, error) { return math.Sqrt(x), nil })))
}
