package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/system/children"
)

// slicedCluster is a system's program that runs a sliced [trial.Task]. The program and its servers form a process group.
type slicedCluster struct {
	command  *exec.Cmd
	data     string
	requests io.WriteCloser
	outcomes *json.Decoder
}

// startSliced starts a turn's program from a directory that buildCommit has filled.
func startSliced(ctx context.Context, starter *children.Starter, t *turn, directory string) (_ *slicedCluster, err error) {
	c := &slicedCluster{data: filepath.Join(directory, "data")}
	if err := os.Mkdir(c.data, 0o755); err != nil {
		return nil, err
	}
	task := trial.Task{Directory: c.data, WarmUp: warmUp, Rows: t.rows, Sliced: true}
	if c.command, err = t.command(ctx, filepath.Join(directory, t.Name), task); err != nil {
		return nil, err
	}
	c.command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	c.command.Stderr = os.Stderr
	if c.requests, err = c.command.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := c.command.StdoutPipe()
	if err != nil {
		return nil, err
	}
	c.outcomes = json.NewDecoder(out)
	return c, starter.Start(c.command)
}

// slice measures one slice.
func (c *slicedCluster) slice() (trial.Outcome, error) {
	if _, err := fmt.Fprintln(c.requests); err != nil {
		return trial.Outcome{}, err
	}
	return c.outcome()
}

// endRow lets the program warm up for its next row, if it has one.
func (c *slicedCluster) endRow() error {
	_, err := fmt.Fprintln(c.requests, trial.EndOfRow)
	return err
}

// outcome waits for the next outcome. The first one of each row is that of the warm-up.
func (c *slicedCluster) outcome() (o trial.Outcome, err error) {
	err = c.outcomes.Decode(&o)
	return o, err
}

// suspend stops all processes. An idle cluster would take CPU time from the other one for its ticks and heartbeats, and would finish
// garbage collections and snapshots unmeasured. A suspension lasts two slices, which is well below the election timeout.
func (c *slicedCluster) suspend() error { return syscall.Kill(-c.command.Process.Pid, syscall.SIGSTOP) }

func (c *slicedCluster) resume() error { return syscall.Kill(-c.command.Process.Pid, syscall.SIGCONT) }

// close waits until the program has compared its replicas and exited, and removes the data. The cluster must not be suspended.
func (c *slicedCluster) close() error {
	return errors.Join(c.requests.Close(), c.command.Wait(), os.RemoveAll(c.data))
}
