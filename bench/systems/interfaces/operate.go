package main

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"time"

	"github.com/connectraft/connect/bench/trial"
)

// database has commands for its operator.
type database interface {
	// operate stores a number of orders, and times the commands. It may stop the servers.
	operate(ctx context.Context, rows int, outcome *trial.Outcome) error
}

// load fills a server, and waits until it is idle.
func (s site) load(ctx context.Context, target webServer, rows int) error {
	if err := target.fill(ctx, rows); err != nil {
		return err
	}
	return trial.Settle(ctx, s.Processes())
}

// time records how long a command takes, which must print at least minLines lines.
func (s site) time(ctx context.Context, outcome *trial.Outcome, metric string, minLines int, args ...string) error {
	start := time.Now()
	lines, err := s.command(ctx, args...)
	outcome.Record(metric, time.Since(start).Seconds())
	if err == nil && lines < minLines {
		return fmt.Errorf("%v printed %d lines, want at least %d", args, lines, minLines)
	}
	return err
}

// command runs a program in the servers' directory, and returns the number of lines that it has printed.
func (s site) command(ctx context.Context, args ...string) (int, error) {
	var lines lineCounter
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = s.directory, &lines, &stderr
	if err := cmd.Run(); err != nil {
		return 0, fmt.Errorf("%v: %w: %s", args, err, &stderr)
	}
	return int(lines), nil
}

type lineCounter int

func (c *lineCounter) Write(b []byte) (int, error) {
	*c += lineCounter(bytes.Count(b, []byte("\n")))
	return len(b), nil
}
