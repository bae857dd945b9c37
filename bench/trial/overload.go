package trial

import (
	"context"
	"fmt"

	"github.com/connectraft/connect/internal/operate/load"
)

// Refuser is a [System] that refuses requests at once when it is full.
type Refuser interface {
	System
	// DialDirectly makes a connection as [load.Offer] needs it.
	DialDirectly(ctx context.Context, client int) (load.Conn, error)
}

// The number of clients in an overload, and how many requests each sends at a time. A client sends its
// next batch when every request of the last has an outcome, so it waits even if only one was accepted.
// Together the clients can send eight times as many requests as a group of Connect accepts by default,
// so some clients are always free to send.
const (
	offerers     = 2048
	offererDepth = 256
)

// overload offers a system a multiple of its peak, which is the rate that it had in a closed loop.
func overload(ctx context.Context, row Row, peak float64, system System) (*load.Result, error) {
	refuser, ok := system.(Refuser)
	if !ok {
		return nil, fmt.Errorf("%s: the system does not refuse anything", row.Name)
	}
	row.Clients, row.Depth, row.Rate = offerers, offererDepth, row.Overload*peak
	result := load.Offer(ctx, row.Plan, refuser.DialDirectly, func(load.Second) {})
	return result, failure(ctx, row, result)
}
