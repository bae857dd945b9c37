package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/connectraft/connect/bench/machine"
	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
)

// measureAll runs the rows of every system for the requested number of repetitions. The systems take
// turns, so that a change on the machine affects all of them alike.
func (o *options) measureAll(ctx context.Context) (_ *report.Report, err error) {
	for _, s := range o.study.turns {
		if _, err := exec.LookPath(s.needs); s.needs != "" && err != nil {
			return nil, fmt.Errorf("install %s, or choose others with -systems or -rows", s.needs)
		}
	}
	parent, err := filepath.Abs(o.directory) // each server runs in its own working directory
	if err != nil {
		return nil, err
	}
	directory, err := os.MkdirTemp(parent, "bench")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(directory)) }()
	facts, err := machine.Look(ctx, directory)
	if err != nil {
		return nil, err
	}
	if facts.IsBusy() {
		fmt.Fprintf(os.Stderr, "the machine is busy (load average %s): measure again when it is quiet\n", facts.Load)
	}
	programs := filepath.Join(directory, "programs")
	if err := o.build(ctx, programs); err != nil {
		return nil, err
	}
	r := o.study.report(o.duration, o.repetitions)
	r.Facts = *facts
	for i := range o.repetitions {
		for j := range o.study.turns { // rotate which system goes first
			t := &o.study.turns[(i+j)%len(o.study.turns)]
			runs, err := o.measure(ctx, t, programs, filepath.Join(directory, "data"))
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
			if err != nil { // the other runs are still valid
				r.LeftOut = append(r.LeftOut, fmt.Sprintf("%s, run %d: %v", t.title(), i+1, err))
				fmt.Fprintln(os.Stderr, "left out:", r.LeftOut[len(r.LeftOut)-1])
			}
			r.Runs = append(r.Runs, runs...)
		}
	}
	return r, nil
}

// build builds the programs of the systems that are measured.
func (o *options) build(ctx context.Context, programs string) error {
	fmt.Fprintln(os.Stderr, "building")
	packages := []string{"github.com/connectraft/connect/example/kv", "github.com/connectraft/connect/example/queue"}
	for _, t := range o.study.turns {
		if name := "./systems/" + t.program; !slices.Contains(packages, name) {
			packages = append(packages, name)
		}
	}
	return goBuild(ctx, workingTree, programs, packages...)
}

// goBuild builds packages in the directory module and writes the binaries to the directory programs.
func goBuild(ctx context.Context, module, programs string, packages ...string) error {
	if err := os.MkdirAll(programs, 0o755); err != nil {
		return err
	}
	// With -trimpath, copies of a package in different directories share the build cache.
	command := exec.CommandContext(ctx, "go", append([]string{"build", "-C", module, "-trimpath", "-o", programs + "/"}, packages...)...)
	// The temporary files of go build go into the directory that is removed at the end. An interrupt, unlike a kill, makes
	// go build stop its compilers too.
	command.Env = append(os.Environ(), "GOTMPDIR="+filepath.Dir(programs))
	command.Cancel = func() error { return command.Process.Signal(os.Interrupt) }
	command.Stdout, command.Stderr = os.Stderr, os.Stderr
	return command.Run()
}

// warmUp is how long a row is loaded before it is measured, at most.
const warmUp = 500 * time.Millisecond

// measure runs the rows of a system once, in a directory that is removed afterwards. On an error it
// returns no runs: the figures of a system whose replicas differ at the end do not count.
func (o *options) measure(ctx context.Context, t *turn, programs, directory string) (_ []report.Run, err error) {
	if err := os.Mkdir(directory, 0o755); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(directory)) }()
	task := trial.Task{Directory: directory, WarmUp: min(warmUp, o.duration), Duration: o.duration, Fill: t.fill, Rows: t.rows}
	command, err := t.command(ctx, programs, task)
	if err != nil {
		return nil, err
	}
	var said bytes.Buffer
	command.Stderr = &said
	out, err := command.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := command.Start(); err != nil {
		return nil, err
	}
	runs, err := read(out, t.Name)
	if ended := command.Wait(); ended != nil {
		reason, _, _ := strings.Cut(said.String(), "\n")
		return nil, fmt.Errorf("%w: %s", ended, reason)
	}
	return runs, err
}

// command returns the command that runs a task with the turn's program.
func (t *turn) command(ctx context.Context, programs string, task trial.Task) (*exec.Cmd, error) {
	encoded, err := json.Marshal(task)
	if err != nil {
		return nil, err
	}
	command := exec.CommandContext(ctx, programs+"/"+t.program, append(slices.Clone(t.flags), string(encoded))...)
	command.Cancel = func() error { return command.Process.Signal(syscall.SIGTERM) } // so that it can stop its servers
	if t.Kind == libraries {
		// A goroutine in a sync holds one of the GOMAXPROCS slots until the scheduler notices. With one
		// slot for each core, three nodes in one process would hold each other up, which they never do
		// on separate machines.
		command.Env = append(os.Environ(), fmt.Sprintf("GOMAXPROCS=%d", 4*runtime.NumCPU()))
	}
	return command, nil
}

// read decodes the outcomes of a system as they arrive, and prints a line for each.
func read(out io.Reader, name string) (runs []report.Run, err error) {
	for decoder := json.NewDecoder(out); ; {
		run := report.Run{System: name}
		if err := decoder.Decode(&run.Outcome); err != nil {
			if errors.Is(err, io.EOF) {
				return runs, nil
			}
			return nil, err
		}
		fmt.Fprintf(os.Stderr, "%-15s %-35s %9.0f/s%s\n", name, run.Row, run.PerSecond, run.Details())
		runs = append(runs, run)
	}
}
