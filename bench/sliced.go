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

// slicedCluster controls a child process that runs a [trial.Task] in short time slices. The child and its servers form a process
// group.
type slicedCluster struct {
	command  *exec.Cmd
	data     string
	requests io.WriteCloser
	outcomes *json.Decoder
}

// startSliced starts a job's binary from an output directory of buildCommit.
func startSliced(ctx context.Context, starter *children.Starter, j *job, directory string) (_ *slicedCluster, err error) {
	c := &slicedCluster{data: filepath.Join(directory, "data")}
	if err := os.Mkdir(c.data, 0o755); err != nil {
		return nil, err
	}
	task := trial.Task{Directory: c.data, WarmUp: defaultWarmUp, Rows: j.rows, Sliced: true}
	if c.command, err = j.command(ctx, filepath.Join(directory, j.Name), task); err != nil {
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

// slice runs the load for one time slice, and returns the result.
func (c *slicedCluster) slice() (trial.Outcome, error) {
	if _, err := fmt.Fprintln(c.requests); err != nil {
		return trial.Outcome{}, err
	}
	return c.outcome()
}

// endRow finishes the current workload. The child then warms up for the next one, if any.
func (c *slicedCluster) endRow() error {
	_, err := fmt.Fprintln(c.requests, trial.EndOfRow)
	return err
}

// outcome reads the next result. The first result of each row covers the warm-up.
func (c *slicedCluster) outcome() (o trial.Outcome, err error) {
	err = c.outcomes.Decode(&o)
	return o, err
}

// suspend stops all processes. An idle cluster would take CPU time from the other one for its ticks and heartbeats, and would finish
// garbage collections and snapshots unmeasured. A suspension lasts two slices, which is well below the election timeout.
func (c *slicedCluster) suspend() error { return syscall.Kill(-c.command.Process.Pid, syscall.SIGSTOP) }

func (c *slicedCluster) resume() error { return syscall.Kill(-c.command.Process.Pid, syscall.SIGCONT) }

// close waits for the child to verify its replicas and exit, and removes the data. The cluster must not be suspended.
func (c *slicedCluster) close() error {
	return errors.Join(c.requests.Close(), c.command.Wait(), os.RemoveAll(c.data))
}
