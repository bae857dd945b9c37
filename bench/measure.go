package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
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

// measureAll builds the programs once and runs every study. It returns the results so far even if it also returns an error.
func (o *options) measureAll(ctx context.Context) (_ map[*study]*report.Report, err error) {
	var turns []turn
	for _, s := range o.studies {
		turns = append(turns, s.turns...)
	}
	for _, s := range turns {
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
	if err := o.checkPublishable(facts); err != nil {
		return nil, err
	}
	if facts.IsBusy() {
		fmt.Fprintf(os.Stderr, "the machine is busy (load average %s): measure again when it is quiet\n", facts.Load)
	}
	programs := filepath.Join(directory, "programs")
	if err := build(ctx, turns, programs); err != nil {
		return nil, err
	}
	results := make(map[*study]*report.Report)
	var failures error
	for _, s := range o.studies {
		start := time.Now()
		r, err := o.measureStudy(ctx, s, facts, programs, filepath.Join(directory, "data"))
		if err != nil {
			return results, err
		}
		fmt.Fprintf(os.Stderr, "%s took %v\n", s.name, time.Since(start).Round(time.Second))
		results[s] = r
		if len(r.LeftOut) > 0 {
			failures = errors.Join(failures, fmt.Errorf("%s: %d runs were left out", s.name, len(r.LeftOut)))
		}
	}
	return results, failures
}

// measureStudy runs the rows of every system, and saves the results after each repetition. The systems take turns, so that a change
// on the machine affects all of them alike.
func (o *options) measureStudy(ctx context.Context, s *study, facts *machine.Facts, programs, directory string) (*report.Report, error) {
	repetitions := int(math.Ceil(float64(o.repetitions) * cmp.Or(s.repetitionFactor, 1)))
	duration := time.Duration(float64(o.duration) * cmp.Or(s.durationFactor, 1))
	r := s.report(duration)
	r.Facts = *facts
	for i := range repetitions {
		for j := range s.turns { // rotate which system goes first
			t := &s.turns[(i+j)%len(s.turns)]
			runs, err := t.measure(ctx, duration, programs, directory)
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
			if err != nil { // the other runs are still valid
				r.LeftOut = append(r.LeftOut, fmt.Sprintf("%s, run %d: %v", t.title(), i+1, err))
				fmt.Fprintln(os.Stderr, "left out:", r.LeftOut[len(r.LeftOut)-1])
			}
			r.Runs = append(r.Runs, runs...)
		}
		r.Repetitions++
		if err := o.save(s, r); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// build builds the programs of the systems that are measured.
func build(ctx context.Context, turns []turn, programs string) error {
	fmt.Fprintln(os.Stderr, "building")
	packages := []string{"github.com/connectraft/connect/example/kv"}
	for _, t := range turns {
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
func (t *turn) measure(ctx context.Context, duration time.Duration, programs, directory string) (_ []report.Run, err error) {
	if err := os.Mkdir(directory, 0o755); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(directory)) }()
	task := trial.Task{Directory: directory, WarmUp: min(warmUp, duration), Duration: duration, Rows: t.rows}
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
