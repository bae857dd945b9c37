package main

import (
	"bytes"
	"cmp"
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
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/connectraft/connect/bench/machine"
	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
)

// measureAll builds the binaries once and runs every study. It may return partial results along with an error.
func (o *options) measureAll(ctx context.Context) (_ map[*study]*report.Report, err error) {
	var jobs []job
	for _, s := range o.studies {
		jobs = append(jobs, s.jobs...)
	}
	for _, s := range jobs {
		if _, err := exec.LookPath(s.requires); s.requires != "" && err != nil {
			return nil, fmt.Errorf("install %s, or choose others with -systems or -rows", s.requires)
		}
	}
	directory, err := os.MkdirTemp(o.directory, "bench")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(directory)) }()
	info, err := machine.Inspect(ctx, directory)
	if err != nil {
		return nil, err
	}
	if err := o.checkPublishable(info); err != nil {
		return nil, err
	}
	if info.IsBusy() {
		fmt.Fprintf(os.Stderr, "the machine is busy (load average %s): measure again when it is quiet\n", info.Load)
	}
	binDir := filepath.Join(directory, "programs")
	if err := build(ctx, jobs, binDir); err != nil {
		return nil, err
	}
	measure := func(ctx context.Context, j *job, duration time.Duration, slot int) ([]report.Run, error) {
		return j.measure(ctx, duration, binDir, filepath.Join(directory, fmt.Sprint("data", slot)), o.profiles)
	}
	results := make(map[*study]*report.Report)
	var failures error
	for _, s := range o.studies {
		start := time.Now()
		r, err := o.measureStudy(ctx, s, info, measure)
		if err != nil {
			return results, err
		}
		fmt.Fprintf(os.Stderr, "%s took %v\n", s.name, time.Since(start).Round(time.Second))
		results[s] = r
		if len(r.Excluded) > 0 {
			failures = errors.Join(failures, fmt.Errorf("%s: %d runs were left out", s.name, len(r.Excluded)))
		}
	}
	return results, failures
}

// measureStudy runs every job, and saves the results after each repetition. If they are saved, it then repeats the jobs of the
// headline table until that has enough runs.
func (o *options) measureStudy(ctx context.Context, s *study, info *machine.Info, measure measureFunc) (*report.Report, error) {
	r := s.report(time.Duration(float64(o.duration) * cmp.Or(s.durationFactor, 1)))
	r.Machine = *info
	repetitions := s.repetitions(o.repetitions)
	for r.Repetitions < repetitions {
		if err := s.repeat(ctx, s.jobs, r.Repetitions+1, r, measure); err != nil {
			return nil, err
		}
		r.Repetitions++
		if err := o.save(s, r); err != nil {
			return nil, err
		}
	}

	if o.out == "" || repetitions == 1 {
		return r, nil
	}
	for repetition := repetitions + 1; repetition <= maxHeadlineRepetitions; repetition++ {
		jobs := s.headlineJobs(r)
		if len(jobs) == 0 {
			break
		}
		if err := errors.Join(s.repeat(ctx, jobs, repetition, r, measure), o.save(s, r)); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// measureFunc runs a job once. slot distinguishes the jobs of one repetition, which may run concurrently.
type measureFunc func(ctx context.Context, j *job, duration time.Duration, slot int) ([]report.Run, error)

// repeat runs each job once, and adds the results to r. The systems alternate, so that background noise affects them equally.
func (s *study) repeat(ctx context.Context, jobs []job, repetition int, r *report.Report, measure measureFunc) error {
	duration := time.Duration(r.Seconds * float64(time.Second))
	var mu sync.Mutex // guards r
	var running errgroup.Group
	running.SetLimit(max(1, s.concurrency))
	for offset := range jobs { // rotate which system goes first
		j := &jobs[(repetition-1+offset)%len(jobs)]
		running.Go(func() error {
			runs, err := measure(ctx, j, duration, offset)
			mu.Lock()
			defer mu.Unlock()
			if err != nil && ctx.Err() == nil { // the other runs are still valid
				r.Excluded = append(r.Excluded, fmt.Sprintf("%s, run %d: %v", j.title(), repetition, err))
				fmt.Fprintln(os.Stderr, "left out:", r.Excluded[len(r.Excluded)-1])
			}
			for _, run := range runs {
				run.Repetition = repetition
				r.Runs = append(r.Runs, run)
			}
			return ctx.Err()
		})
	}
	return running.Wait()
}

func build(ctx context.Context, jobs []job, binDir string) error {
	fmt.Fprintln(os.Stderr, "building")
	var packages []string
	byCommit := map[string][]job{}
	for _, j := range jobs {
		if j.commit != "" {
			byCommit[j.commit] = append(byCommit[j.commit], j)
		} else if name := "./systems/" + j.binary; !slices.Contains(packages, name) {
			packages = append(packages, name)
		}
	}
	if slices.ContainsFunc(jobs, func(j job) bool { return j.binary != interfacesBinary }) {
		packages = append(packages, "github.com/connectraft/connect/example/kv")
	}

	for commit, jobs := range byCommit {
		if err := buildCommit(ctx, commit, jobs, binDir); err != nil {
			return err
		}
	}
	if err := goBuild(ctx, workingTree, binDir, packages...); err != nil {
		return err
	}
	return buildTools(ctx, workingTree, binDir, jobs...)
}

// buildTools builds the command connect if a job needs it. It has its own directory, because a system has the same name.
func buildTools(ctx context.Context, module, binDir string, jobs ...job) error {
	if !slices.ContainsFunc(jobs, func(j job) bool { return j.rows[0].Operation == trial.Operate }) {
		return nil
	}
	return goBuild(ctx, filepath.Join(module, ".."), filepath.Join(binDir, "tools"), "./cmd/connect")
}

// goBuild builds packages of the given module directory, and writes the binaries to binDir.
func goBuild(ctx context.Context, module, binDir string, packages ...string) error {
	if err := os.MkdirAll(binDir, 0o755); err != nil {
		return err
	}
	// With -trimpath, copies of a package in different directories share the build cache.
	args := []string{"build", "-C", module, "-trimpath", "-o", binDir + "/"}
	if filepath.IsAbs(module) { // an exported commit
		args = append(args, "-mod=mod") // Another commit may have dependencies that the copied go.mod lacks.
	}
	command := exec.CommandContext(ctx, "go", append(args, packages...)...)
	// Keep the temporary files of go build in the directory that is removed on exit. SIGINT, unlike SIGKILL, lets go build stop
	// its compilers too.
	command.Env = append(os.Environ(), "GOTMPDIR="+filepath.Dir(binDir))
	command.Cancel = func() error { return command.Process.Signal(os.Interrupt) }
	command.Stdout, command.Stderr = os.Stderr, os.Stderr
	return command.Run()
}

// defaultWarmUp is the maximum time that the load runs before measurement starts, unless the job has its own.
const defaultWarmUp = 500 * time.Millisecond

// measure runs the job once, in a directory that it removes afterwards. It discards all results on an error, because the replicas
// may have diverged.
func (j *job) measure(ctx context.Context, duration time.Duration, binDir, directory, profiles string) (_ []report.Run, err error) {
	if err := os.Mkdir(directory, 0o755); err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(directory)) }()
	if j.commit != "" {
		binDir = filepath.Join(binDir, j.Name) // see buildCommit
	}
	warmUp := min(cmp.Or(j.warmUp, defaultWarmUp), duration)
	task := trial.Task{Directory: directory, WarmUp: warmUp, Duration: duration, Rows: j.rows}
	if profiles != "" {
		task.Profiles = filepath.Join(profiles, j.Name)
	}
	command, err := j.command(ctx, binDir, task)
	if err != nil {
		return nil, err
	}
	var stderr bytes.Buffer
	command.Stderr = &stderr
	out, err := command.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := command.Start(); err != nil {
		return nil, err
	}
	runs, err := read(out, j.Name)
	if exitErr := command.Wait(); exitErr != nil {
		reason, _, _ := strings.Cut(stderr.String(), "\n")
		return nil, fmt.Errorf("%w: %s", exitErr, reason)
	}
	return runs, err
}

func (j *job) command(ctx context.Context, binDir string, task trial.Task) (*exec.Cmd, error) {
	encoded, err := json.Marshal(task)
	if err != nil {
		return nil, err
	}
	command := exec.CommandContext(ctx, binDir+"/"+j.binary, append(slices.Clone(j.flags), string(encoded))...)
	command.Cancel = func() error { return command.Process.Signal(syscall.SIGTERM) } // so that it can stop its servers
	if j.Kind == libraryKind {
		// A goroutine blocked in fsync holds its GOMAXPROCS slot until the scheduler reclaims it. With one slot per core, three
		// nodes in one process would delay each other, unlike nodes on separate machines.
		command.Env = append(os.Environ(), fmt.Sprintf("GOMAXPROCS=%d", 4*runtime.NumCPU()))
	}
	return command, nil
}

// read decodes a system's results as they arrive, and prints a progress line for each.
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
