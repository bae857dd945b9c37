// Package trial runs the same rows of work on every system. Each system is a separate program that calls
// Main, so no system is affected by the memory and the goroutines of another.
package trial

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/connectraft/connect/bench/machine"
	"github.com/connectraft/connect/internal/operate/load"
)

// System is a key-value store, with three replicas unless it says otherwise.
type System interface {
	// Dial makes a connection of the load; see [load.Dial].
	Dial(ctx context.Context, client int) (load.Conn, error)
	// Check compares the replicas after the load. written is how many writes were acknowledged at least.
	Check(ctx context.Context, written uint64) error
	Close() error
}

// Servers is a [System] that runs in separate processes, so its CPU time excludes the load generator.
type Servers interface {
	System
	// Processes returns the servers' process IDs.
	Processes() []int
}

// Row is one kind of work.
type Row struct {
	Name string `json:"name"`
	// Overload is the multiple of the row's measured rate that a [Refuser] is offered afterwards; 0 =
	// overload is not measured.
	Overload float64 `json:"overload,omitempty"`
	// Failure, if set, makes this a row of [Task.Failovers], for which the system must be a [Cluster].
	Failure Failure `json:"failure,omitzero"`
	load.Plan
}

// Task is what a program is told to do.
type Task struct {
	Directory string        `json:"directory"` // for its files; it is there and empty
	WarmUp    time.Duration `json:"warm_up"`   // before each row
	Duration  time.Duration `json:"duration"`
	Rows      []Row         `json:"rows"`
	// Sliced makes the program measure its rows in slices, one for each line on its standard input, instead of for Duration.
	Sliced bool `json:"sliced,omitzero"`
}

// Outcome is the result of a system running a row.
type Outcome struct {
	Row string `json:"row"`
	// Cores is the user and system CPU time per second of the measured interval, and CPUMicroseconds is that time per operation.
	// They cover the processes of [Servers], or else this process, including the load generator. They are 0 if unknown.
	Cores           float64 `json:"cores,omitzero"`
	CPUMicroseconds float64 `json:"cpu_us_per_op,omitzero"`
	*load.Result
	Recovery  *Recovery    `json:"recovery,omitempty"`
	Overload  *load.Result `json:"overload,omitempty"`
	Following *Following   `json:"following,omitempty"`
	// Pauses has one time for each failure of the leader, in milliseconds.
	Pauses []float64 `json:"pauses_ms,omitempty"`
}

// Recovery is how long a node took to restart from its log, in seconds.
type Recovery struct {
	LogBytes int64   `json:"log_bytes"`
	Read     float64 `json:"read_seconds"`     // of a loop that reads the same files, and does nothing with them
	Apply    float64 `json:"apply_seconds"`    // of a loop that gives the state machine as many commands
	Open     float64 `json:"open_seconds"`     // until the log was read and verified
	Complete float64 `json:"complete_seconds"` // until the state had all commands
}

// Main is the main function of a system's program.
func Main(open func(ctx context.Context, directory string) (System, error)) {
	Program(func(ctx context.Context, t *Task, out io.Writer) error { return t.run(ctx, open, out) })
}

// Program reads a [Task] from the program's argument and passes it to carryOut, which prints an
// [Outcome] for each row as JSON.
func Program(carryOut func(ctx context.Context, t *Task, out io.Writer) error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	flag.Parse()
	var task Task
	err := json.Unmarshal([]byte(flag.Arg(0)), &task)
	if err == nil {
		err = carryOut(ctx, &task, os.Stdout)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func (t *Task) run(ctx context.Context, open func(context.Context, string) (System, error), out io.Writer) (err error) {
	system, err := open(ctx, t.Directory)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, system.Close()) }()
	if cluster, ok := system.(Cluster); ok && t.Rows[0].Failure != "" {
		return t.Failovers(ctx, cluster, out)
	}
	if err := settle(ctx, func() int64 { return machine.Written(processes(system)) }); err != nil {
		return err
	}
	if t.Sliced {
		return t.runSlices(ctx, system, os.Stdin, out)
	}
	var written uint64
	for _, row := range t.Rows {
		row.WarmUp, row.Duration = t.WarmUp, t.Duration
		if err := load.Prepare(ctx, row.Plan, system.Dial); err != nil {
			return fmt.Errorf("%s: %w", row.Name, err)
		}
		outcome, err := measure(ctx, row, system)
		if err != nil {
			return err
		}
		written += outcome.Writes.Count
		if row.Overload > 0 {
			if outcome.Overload, err = overload(ctx, row, outcome.PerSecond, system); err != nil {
				return err
			}
			written += outcome.Overload.Writes.Count
		}
		if err := json.NewEncoder(out).Encode(outcome); err != nil {
			return err
		}
	}
	return system.Check(ctx, written)
}

// measure runs a row once.
func measure(ctx context.Context, row Row, system System) (Outcome, error) {
	cores := make(chan float64)
	go func() { cores <- busyCores(ctx, row.Plan, processes(system)) }()
	result := load.Run(ctx, row.Plan, system.Dial, func(load.Second) {})
	outcome := Outcome{Row: row.Name, Result: result, Cores: <-cores}
	if result.PerSecond > 0 {
		outcome.CPUMicroseconds = 1e6 * outcome.Cores / result.PerSecond
	}
	return outcome, failure(ctx, row, result)
}

// failure returns why a result does not count, or nil.
func failure(ctx context.Context, row Row, result *load.Result) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if len(result.Failures) > 0 {
		return fmt.Errorf("%s: %d requests have failed: %s", row.Name, result.Failures[0].Count, result.Failures[0].First)
	}
	return nil
}
