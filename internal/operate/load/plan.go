package load

import "time"

// Plan says which load a run puts on a system.
type Plan struct {
	Clients int `json:"clients"` // each has a connection
	Depth   int `json:"depth"`   // requests that a client has under way at most
	// Rate is how many requests are due in a second, over all clients: an open loop. 0 is for a closed loop, in which
	// every client always has Depth requests under way.
	Rate       float64       `json:"rate,omitempty"`
	WarmUp     time.Duration `json:"-"` // comes before Duration and is not counted
	Duration   time.Duration `json:"-"`
	Reads      int           `json:"reads_percent"`
	Keys       int           `json:"keys"`
	ValueBytes int           `json:"value_bytes"`
}
