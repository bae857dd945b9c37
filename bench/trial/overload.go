package trial

import (
	"context"
	"fmt"

	"github.com/connectraft/connect/internal/operate/load"
)

// LoadShedder is a [System] that rejects requests immediately when it is overloaded.
type LoadShedder interface {
	System
	// DialAsync opens a connection whose Send does not block, as offer requires.
	DialAsync(ctx context.Context, client int) (load.Conn, error)
}

// The number of clients and their batch size. A client sends its next batch only after the previous one has completed, so it
// blocks even if just one request was accepted. The product is eight times Connect's default in-flight limit, so some clients are
// always free to send.
const (
	overloadClients = 2048
	overloadDepth   = 256
)

// overload runs an open-loop load at a multiple of peak, the system's closed-loop throughput.
func overload(ctx context.Context, row Row, peak float64, system System) (*load.Result, error) {
	shedder, ok := system.(LoadShedder)
	if !ok {
		return nil, fmt.Errorf("%s: the system does not support load shedding", row.Name)
	}
	row.Clients, row.Depth, row.Rate = overloadClients, overloadDepth, row.Overload*peak
	result := offer(ctx, row.Plan, shedder.DialAsync)
	return result, checkResult(ctx, row, result)
}
