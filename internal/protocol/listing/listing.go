// Package listing defines the paged reads with which operators inspect one group. Their JSON form is used between nodes, and for
// requests to the state machine. The items are part of the admin API.
package listing

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"slices"
	"strconv"
	"time"

	"github.com/connectraft/connect/internal/engine/firstbyte"
)

// These are the values of Request.Operation. The state machine serves State and Timers, and the leader's effect runner the others.
const (
	State   = "state"
	Timers  = "timers"
	Effects = "effects"
	Retry   = "retry"
	Cancel  = "cancel"
)

// A page is full at ItemsMax items, or once its items exceed PageBytes. These limits bound how long it occupies the apply stage.
const (
	ItemsMax  = 1000
	PageBytes = 256 << 10
)

// QueryFormat is the first byte of a query whose remainder is a Request. The client ports reject it, because no command starts with it.
const QueryFormat = firstbyte.Listing

// Selection is a part of the state: the value at Path, or its entries with From <= key < To. An empty bound is open.
type Selection struct {
	Path string `json:"path,omitempty"`
	From string `json:"from,omitempty"`
	To   string `json:"to,omitempty"`
}

// Request is an operation on one group.
type Request struct {
	Selection
	Operation string `json:"operation"`
	Group     uint64 `json:"group"`
	// Position is Page.Next of the previous page, or empty for the first.
	Position string `json:"position,omitempty"`
	Limit    int    `json:"limit,omitempty"`
	// Key identifies the outbox item of Retry and Cancel.
	Key string `json:"key,omitempty"`
	// Order selects the items of a Cancel without a Key.
	Order Order `json:"order,omitzero"`
	// Now is the replicated time. It is set only in a query to the local state machine.
	Now time.Time `json:"now,omitzero"`
}

// Order selects the outbox items that have one order key. Tenant is empty unless the effect declares tenants.
type Order struct {
	Effect   string `json:"effect,omitempty"`
	Tenant   string `json:"tenant,omitempty"`
	OrderKey string `json:"order_key,omitempty"`
}

// Page is the response to a Request.
type Page struct {
	// Items have no line breaks.
	Items []json.RawMessage `json:"items,omitempty"`
	// Bytes is the total size of Items.
	Bytes int `json:"bytes,omitempty"`
	// Next is the position of the first item that did not fit, or empty on the group's last page.
	Next string `json:"next,omitempty"`
	// Found reports whether the group had the item of a Retry or Cancel.
	Found bool `json:"found,omitempty"`
	// Canceled counts the items of an Order that this request has canceled.
	Canceled int `json:"canceled,omitempty"`
	// Invalid is the reason why the state machine rejected the request.
	Invalid string `json:"invalid,omitempty"`
}

// Encode returns the response of a state machine, which can be decoded without scanning the items:
// a line of JSON with the other fields, and a line for each item.
func (p Page) Encode() []byte {
	items := p.Items
	p.Items = nil
	encoded, _ := json.Marshal(p) // cannot fail
	encoded = slices.Grow(encoded, p.Bytes+len(items))
	for _, item := range items {
		encoded = append(append(encoded, '\n'), item...)
	}
	return encoded
}

// Decode is the inverse of Encode. The items alias encoded.
func (p *Page) Decode(encoded []byte) error {
	lines := bytes.Split(encoded, []byte("\n"))
	for _, line := range lines[1:] {
		p.Items = append(p.Items, line)
	}
	return json.Unmarshal(lines[0], p)
}

// valueOverheadBytes is the usual size of a Value's JSON without its path and value.
const valueOverheadBytes = 40

// Add appends an Effect, a Timer or a Value. If the page is full, Add sets Next to position instead, and returns false.
func (p *Page) Add(item any, position string, limit int) bool {
	if len(p.Items) >= limit || p.Bytes >= PageBytes {
		p.Next = position
		return false
	}

	var encoded []byte
	if v, ok := item.(Value); ok && v.Value != nil { // json.Marshal would scan the value again
		encoded = make([]byte, 0, valueOverheadBytes+len(v.Path)+len(v.Value))
		encoded = strconv.AppendUint(append(encoded, `{"group":`...), v.Group, 10)
		encoded, _ = jsontext.AppendQuote(append(encoded, `,"path":`...), v.Path) // it replaces invalid UTF-8
		encoded = append(encoded, `,"value":`...)
		encoded = append(append(encoded, v.Value...), '}')
	} else {
		encoded, _ = json.Marshal(item) // cannot fail for these types
	}
	p.Items, p.Bytes = append(p.Items, encoded), p.Bytes+len(encoded)
	return true
}

// Effect is a pending outbox item. State, Attempts, LastError and NextAttempt are known only to the current leader.
type Effect struct {
	Group       uint64    `json:"group"`
	Name        string    `json:"name"`
	Key         string    `json:"key"`
	ID          int64     `json:"id,string"`
	Tenant      string    `json:"tenant,omitempty"`
	OrderKey    string    `json:"order_key,omitempty"`
	Age         float64   `json:"age_seconds"`
	Cancelable  bool      `json:"cancelable"`
	State       string    `json:"state"`
	Attempts    int       `json:"attempts"`
	LastError   string    `json:"last_error,omitempty"`
	NextAttempt time.Time `json:"next_attempt,omitzero"`
}

// Timer is a pending timer.
type Timer struct {
	Group uint64    `json:"group"`
	Name  string    `json:"name"`
	Key   string    `json:"key"`
	Due   time.Time `json:"due"`
	// In is the replicated time until Due, in seconds.
	In *float64 `json:"in_seconds,omitempty"`
}

// Value is a part of the state. If it is too large to print, Omitted has the reason.
type Value struct {
	Group   uint64          `json:"group"`
	Path    string          `json:"path"`
	Value   json.RawMessage `json:"value,omitempty"`
	Omitted string          `json:"omitted,omitempty"`
}
