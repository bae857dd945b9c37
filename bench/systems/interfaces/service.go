package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// order is the row of all workloads. It has 11 fields, and about 280 bytes of JSON.
type order struct {
	ID       string    `json:"id"`
	Customer string    `json:"customer"`
	Email    string    `json:"email"`
	Address  string    `json:"address"`
	Status   string    `json:"status"`
	Cents    int       `json:"cents"`
	Quantity int       `json:"quantity"`
	Discount float64   `json:"discount"`
	Paid     bool      `json:"paid"`
	Tags     []string  `json:"tags"`
	Created  time.Time `json:"created"`
}

func orderID(n int) string { return fmt.Sprintf("order-%07d", n) }

// orderJSON formats an order directly, so that the clients take little CPU time from the servers.
func orderJSON(n int) string {
	return fmt.Sprintf(`{"id":"%s","customer":"customer-%05d","email":"customer-%05[2]d@example.com",`+
		`"address":"%[2]d Harbour Road, Flat 4, Portsmouth","status":"open","cents":%d,"quantity":%d,"discount":0.15,`+
		`"paid":true,"tags":["web","priority","gift-wrap"],"created":"2026-01-01T00:00:00Z"}`, orderID(n), n%50_000, 1000+n, n%9)
}

// paddedOrders returns a function like orderJSON, whose orders are longer by a number of bytes.
func paddedOrders(padding int) func(int) string {
	if padding == 0 {
		return orderJSON
	}
	longer := "Portsmouth" + strings.Repeat("x", padding)
	return func(n int) string { return strings.Replace(orderJSON(n), "Portsmouth", longer, 1) }
}

// batch is the argument of the commands for many orders. With shards, its key alone selects the shard that stores them.
type batch struct {
	Key    string  `json:"key"`
	Orders []order `json:"orders"`
}

type shop struct {
	Orders statemachine.Map[string, order]
	Events statemachine.Feed[order]
}

func (s *shop) put(_ statemachine.Meta, o order) (int, error) {
	s.Orders.Set(o.ID, o)
	return 1, nil
}

func (s *shop) load(_ statemachine.Meta, b batch) (int, error) {
	for _, o := range b.Orders {
		s.Orders.Set(o.ID, o)
	}
	return len(b.Orders), nil
}

// list returns the first pageRows orders.
func (s *shop) list(struct{ Key string }) ([]order, error) {
	page := make([]order, 0, pageRows)
	for _, o := range s.Orders.All() {
		if page = append(page, o); len(page) == pageRows {
			break
		}
	}
	return page, nil
}

func (s *shop) publish(meta statemachine.Meta, b batch) (offset uint64, _ error) {
	for _, o := range b.Orders {
		offset = s.Events.Append(meta, b.Key, o, statemachine.Retention{})
	}
	return offset, nil
}

func (s *shop) count(struct{}) (int, error) { return s.Orders.Len(), nil }

// Retain lets -split convert a backup.
func (s *shop) Retain(owns func(key string) bool) {
	s.Orders.DeleteFunc(func(id string, _ order) bool { return !owns(id) })
}

var events = statemachine.ReadFeed("events", func(s *shop) *statemachine.Feed[order] { return &s.Events })

func service() server.Service {
	return server.Typed(func() *shop { return new(shop) },
		statemachine.Write("put", (*shop).put).Key("ID"),
		statemachine.Write("load", (*shop).load).Key("Key"),
		statemachine.Write("publish", (*shop).publish).Key("Key"),
		statemachine.Read("list", (*shop).list).Key("Key"),
		statemachine.Read("count", (*shop).count).AllShards(),
		events)
}

// serveBare serves the same methods with net/http and encoding/json alone.
func serveBare(address, scheme string) error {
	s := new(shop)
	var mu sync.Mutex
	http.Handle("/put", bareHandler(&mu, func(o order) (int, error) { return s.put(statemachine.Meta{}, o) }))
	http.Handle("/load", bareHandler(&mu, func(b batch) (int, error) { return s.load(statemachine.Meta{}, b) }))
	http.Handle("/list", bareHandler(&mu, s.list))
	if scheme == "https" {
		return http.ListenAndServeTLS(address, "1.crt", "1.key", nil)
	}
	return http.ListenAndServe(address, nil)
}

func bareHandler[A, R any](mu *sync.Mutex, method func(A) (R, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var args A
		if err := json.NewDecoder(r.Body).Decode(&args); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}

		mu.Lock()
		result, _ := method(args) // no method fails
		mu.Unlock()
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(result) // the client reports a broken connection
	}
}
