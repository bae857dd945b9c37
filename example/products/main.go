// Products is a catalog whose structs were written for encoding/json. They keep their JSON over HTTP:
//
//	go run ./cmd/connect dev --http example/products
//	curl -d '{"id":"tea","price":4.5,"details":{"origin":"Assam"}}' http://127.0.0.1:7301/put
//	curl 'http://127.0.0.1:7301/get?id=tea'
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// Product is the argument of put, and the response of both commands.
type Product struct {
	Record  `connect:"json"` // flattened
	Price   Cents            `json:"price"`   // uses the methods of Cents
	Details json.RawMessage  `json:"details"` // any JSON value
	Edits   int              `json:"-"`       // hidden from HTTP clients
}

// Record has the fields that all records share. They need no connect tags, because Product tags the whole struct.
type Record struct {
	ID      string    `json:"id"`
	Updated time.Time `json:"updated"`
}

// Cents is stored as an integer, and is a number of euros in JSON.
type Cents int64

// MarshalJSON writes the amount in euros.
func (c Cents) MarshalJSON() ([]byte, error) { return fmt.Appendf(nil, "%.2f", float64(c)/100), nil }

// UnmarshalJSON reads an amount in euros. It runs once, on the node that receives the request.
func (c *Cents) UnmarshalJSON(text []byte) error {
	var euros float64
	if err := json.Unmarshal(text, &euros); err != nil || euros < 0 || euros > 1e9 {
		return errors.New("want a number of euros from 0 to 1e9")
	}
	*c = Cents(math.Round(euros * 100))
	return nil
}

// Validate also runs for Go and Redis clients, which could otherwise store details that HTTP clients cannot read.
func (p Product) Validate() error {
	if p.ID == "" || p.Details != nil && !json.Valid(p.Details) {
		return errors.New("want an ID, and valid JSON as details")
	}
	return nil
}

// Catalog is the state.
type Catalog struct {
	Products statemachine.Map[string, Product]
}

func (c *Catalog) put(meta statemachine.Meta, p Product) (Product, error) {
	p.Updated, p.Edits = meta.Time, c.Products.At(p.ID).Edits+1 // Go and Redis clients can set hidden fields
	c.Products.Set(p.ID, p)
	return p, nil
}

var errNotFound = statemachine.NewError("NOTFOUND", "there is no such product")

func (c *Catalog) get(id string) (Product, error) {
	p, ok := c.Products.Get(id)
	if !ok {
		return Product{}, errNotFound
	}
	return p, nil
}

func main() {
	server.Main(server.Typed(func() *Catalog { return new(Catalog) },
		statemachine.Write("put", (*Catalog).put), statemachine.Read("get", (*Catalog).get)))
}
