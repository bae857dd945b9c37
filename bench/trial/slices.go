package trial

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"time"

	"github.com/connectraft/connect/internal/operate/load"
)

const (
	// Slice is the measured length of one slice of a sliced [Task].
	Slice = 100 * time.Millisecond
	// sliceWarmUp precedes each slice. In this time the clients connect, and the timers that expired since the last slice fire.
	sliceWarmUp = 30 * time.Millisecond
)

// runSlices warms a system up and then measures one slice for each line of requests. It prints an [Outcome] for the warm-up and
// for each slice. When the requests end, it compares the replicas.
func (t *Task) runSlices(ctx context.Context, system System, requests io.Reader, out io.Writer) error {
	row := t.Rows[0]
	if err := t.prepare(ctx, row.Plan, system); err != nil {
		return err
	}
	row.Duration = t.WarmUp
	warm, err := measure(ctx, row, system, func(load.Second) {})
	if err != nil {
		return err
	}
	encoder := json.NewEncoder(out)
	if err := encoder.Encode(warm); err != nil {
		return err
	}
	// The warm-up grows with the number of connections that have to be opened.
	row.WarmUp, row.Duration = max(sliceWarmUp, time.Duration(row.Clients)*100*time.Microsecond), Slice
	var written uint64
	for lines := bufio.NewScanner(requests); lines.Scan(); {
		outcome, err := measure(ctx, row, system, func(load.Second) {})
		if err != nil {
			return err
		}
		written += outcome.Writes.Count
		if err := encoder.Encode(outcome); err != nil {
			return err
		}
	}
	return system.Check(ctx, written)
}
