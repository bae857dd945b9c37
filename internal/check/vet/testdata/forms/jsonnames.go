package forms

import (
	"net/url"

	sm "github.com/connectraft/connect/statemachine"
)

type Catalog struct {
	IDs     []int // only stored
	Changes sm.Feed[Change]
}

type Change struct {
	SKUs []string // want warning the name "skUs" in JSON
}

type Lookup struct {
	IDs      []int  // want warning the name "iDs" in JSON
	IPv4     string `json:",omitempty"` // want warning the name "iPv4" in JSON
	URLs     []int  `json:"urls"`
	CPUs     int    `json:"-"`
	UserIDs  []int
	ID       int
	URLPath  string
	TTLMs    int
	Standard struct{ IDs []int } `connect:"json"`
	Link     url.URL
	Custom   Custom
}

type Custom struct{ IDs []int }

func (Custom) MarshalJSON() ([]byte, error) { return []byte("null"), nil }

type Listing[T any] struct {
	URLsByName map[string]T // want warning the name "urLsByName" in JSON
	Files      sm.Map[string, *File]
	More       []Listing[T]
}

type File struct {
	SHA256 string // want warning the name "shA256" in JSON
}

var _ = sm.Read("lookup", func(*Catalog, Lookup) (Listing[int], error) { return Listing[int]{}, nil })

var _ = sm.ReadFeed("changes", func(c *Catalog) *sm.Feed[Change] { return &c.Changes })

type Genre string

func (Genre) Validate() error { return nil }

type (
	promoted struct {
		sm.Paging
		Genres []Genre
	}
	onlyPromoted struct {
		Genre
		Page *sm.Paging
	}
	declared promoted
)

func (declared) Validate() error { return nil }

var (
	_ = sm.Read("promoted", func(*Catalog, promoted) (int, error) { return 0, nil }) // want warning Genres is never called
	_ = sm.Read("only", func(*Catalog, onlyPromoted) (int, error) { return 0, nil })
	_ = sm.Read("declared", func(*Catalog, declared) (int, error) { return 0, nil })
)
