package load

import "time"

// Plan describes a workload.
type Plan struct {
	Clients int `json:"clients"` // number of connections
	Depth   int `json:"depth"`   // maximum requests in flight per client
	// Rate is the total number of requests per second in an open loop. 0 selects a closed loop, in which every client keeps Depth
	// requests in flight.
	Rate       float64       `json:"rate,omitempty"`
	WarmUp     time.Duration `json:"-"` // precedes Duration and is not measured
	Duration   time.Duration `json:"-"`
	Reads      int           `json:"reads_percent"`
	Keys       int           `json:"keys"`
	ValueBytes int           `json:"value_bytes"`
}
