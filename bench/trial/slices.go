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
	// Slice is the duration of one measurement when [Task.Sliced] is set.
	Slice = 100 * time.Millisecond
	// sliceWarmUp precedes each slice. In this time the clients connect, and the timers that expired since the last slice fire.
	sliceWarmUp = 30 * time.Millisecond
	// EndOfRow is the input line that advances to the next row. Any other line requests one more time slice.
	EndOfRow = "end"
)

// runSlices measures the rows in slices, and then compares the replicas.
func (t *Task) runSlices(ctx context.Context, system System, requests io.Reader, out io.Writer) error {
	lines, encoder := bufio.NewScanner(requests), json.NewEncoder(out)
	var total uint64
	for _, row := range t.Rows {
		written, err := t.sliceRow(ctx, row, system, lines, encoder)
		if err != nil {
			return err
		}
		total += written
		if lines.Text() != EndOfRow { // end of input
			break
		}
	}
	return system.Check(ctx, total)
}

// sliceRow warms a system up and then measures one slice for each request. It prints an [Outcome] for the warm-up and for each slice.
func (t *Task) sliceRow(ctx context.Context, row Row, system System, requests *bufio.Scanner, out *json.Encoder) (uint64, error) {
	if err := load.Prepare(ctx, row.Plan, system.Dial); err != nil {
		return 0, err
	}
	row.Duration = t.WarmUp
	var written uint64
	for {
		outcome, err := measure(ctx, row, system)
		if err != nil {
			return 0, err
		}
		written += outcome.Writes.Count
		if err := out.Encode(outcome); err != nil {
			return 0, err
		}
		if !requests.Scan() || requests.Text() == EndOfRow {
			return written, requests.Err()
		}
		// The warm-up of a slice grows with the number of connections that have to be opened.
		row.WarmUp, row.Duration = max(sliceWarmUp, time.Duration(row.Clients)*100*time.Microsecond), Slice
	}
}
