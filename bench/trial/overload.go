package trial

import (
	"context"
	"fmt"

	"github.com/connectraft/connect/internal/operate/load"
)

// Refuser is a [System] that refuses at once what it has no room for.
type Refuser interface {
	System
	// DialDirectly makes a connection as [load.Offer] needs it.
	DialDirectly(ctx context.Context, client int) (load.Conn, error)
}

// Clients of an overload, and how many requests each sends at a time. A client sends the next ones when all of them have
// their outcome, so it waits even if only one was accepted. Together the clients send eight times as many requests as a
// group of Connect accepts by default, so some of them are free.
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
