package accidents

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/torture"
)

// Options say what to run. All fields are required.
type Options struct {
	Program  string    // the binary of example/kv
	Command  string    // the binary of cmd/connect
	Dir      string    // an empty directory for what is kept of rounds that went wrong
	Rounds   int       // how many
	Parallel int       // at a time
	Seed     uint64    // of the first round; the next one has the next seed
	Out      io.Writer // receives a line for each round, and the summary
}

func (o Options) validate() error {
	if o.Rounds < 1 || o.Parallel < 1 || o.Parallel > 200 {
		return fmt.Errorf("%d rounds, %d at a time: want at least 1, and at most 200 at a time", o.Rounds,
			o.Parallel)
	}
	return nil
}

// report is what a round found.
type report struct {
	plan         plan
	outcome      outcome
	acknowledged int
	violation    error
	inconclusive error // why the round proves nothing
	diary        []string
	met          []stage
	kept         string // where its files are
}

// Run runs the rounds. It returns when all processes have ended and nothing is mounted any more.
func Run(ctx context.Context, o Options) (torture.Verdict, error) {
	if err := o.validate(); err != nil {
		return torture.Inconclusive, err
	}
	s, err := newStore(filepath.Join(o.Dir, "disks"))
	if err != nil {
		return torture.Inconclusive, err
	}
	if s.why != "" {
		why, _, _ := strings.Cut(s.why, "\n")
		fmt.Fprintf(o.Out, "a power cut takes no unsynced data here: %s\n", why)
	}
	total := &summary{out: o.Out, began: time.Now()}
	seeds := make(chan uint64)
	var workers sync.WaitGroup
	for slot := range o.Parallel {
		workers.Go(func() {
			for seed := range seeds {
				total.add(runRound(ctx, o, s, seed, host(slot)))
			}
		})
	}
	for i := range o.Rounds {
		select {
		case seeds <- o.Seed + uint64(i):
			continue
		case <-ctx.Done():
		}
		break
	}
	close(seeds)
	workers.Wait()
	return total.end(ctx.Err()), s.close()
}

// host returns a loopback address that no other round uses at the same time, in this process or another.
// Systems other than Linux have one loopback address, so only one round at a time can run there.
func host(slot int) string {
	if runtime.GOOS != "linux" {
		return "127.0.0.1"
	}
	pid := os.Getpid()
	return fmt.Sprintf("127.%d.%d.%d", 1+pid>>8%250, pid&0xff, 1+slot)
}

// roundMax ends a round in which the harness itself hangs.
const roundMax = 5 * time.Minute

// runRound runs a round and cleans up after it.
func runRound(ctx context.Context, o Options, s *store, seed uint64, host string) report {
	result := report{plan: draw(seed)}
	dir := filepath.Join(s.dir, fmt.Sprintf("round-%d", seed))
	if err := os.Mkdir(dir, 0o755); err != nil {
		result.inconclusive = err
		return result
	}
	r, err := newRound(result.plan, o, s, dir, host)
	if err == nil {
		result.outcome, err = r.play(ctx)
	}
	if _, ours := errors.AsType[*harnessError](err); ours {
		result.inconclusive = err
	} else {
		result.violation = err
	}
	if r.traffic != nil {
		result.acknowledged = r.traffic.acknowledged()
	}
	harness.Kill(r.cluster.machines...)
	result.violation = errors.Join(result.violation, r.scan())
	result.diary, result.met = r.diary, r.met
	if result.violation != nil || result.inconclusive != nil {
		result.kept = filepath.Join(o.Dir, filepath.Base(dir))
		result.inconclusive = errors.Join(result.inconclusive, r.keep(result.kept))
	}
	result.inconclusive = errors.Join(result.inconclusive, r.close(), os.RemoveAll(dir))
	return result
}

// play runs all phases of a round. An error is a violation, unless it is a harnessError.
func (r *round) play(ctx context.Context) (outcome, error) {
	ctx, cancel := context.WithTimeout(ctx, roundMax)
	defer cancel()
	if err := r.prepare(ctx); err != nil {
		if ctx.Err() != nil {
			err = harnessFailure(err)
		}
		return outcome{}, err
	}
	if err := r.runAccidents(ctx); err != nil {
		return outcome{}, harnessFailure(err)
	}
	end, err := r.recover(ctx)
	if err != nil || end.unavailable != "" {
		return end, err
	}
	r.note("healthy after %.1f s", end.took.Seconds())
	end.walResets, err = r.walResets(ctx)
	return end, errors.Join(err, r.verify(ctx))
}

// keep copies the files of a round off its disks, which are removed with the round.
func (r *round) keep(to string) error {
	errs := []error{os.MkdirAll(to, 0o755)}
	for _, m := range r.cluster.machines {
		if _, err := os.Stat(m.disk.data()); err == nil {
			errs = append(errs, os.CopyFS(filepath.Join(to, m.name), os.DirFS(m.disk.data())))
		}
	}
	files, err := filepath.Glob(filepath.Join(r.cluster.dir, "*.*"))
	errs = append(errs, err)
	for _, file := range files {
		if info, err := os.Stat(file); err != nil || info.IsDir() || strings.HasSuffix(file, ".disk") {
			continue
		}
		b, err := os.ReadFile(file)
		errs = append(errs, err, os.WriteFile(filepath.Join(to, filepath.Base(file)), b, 0o644))
	}
	diary := strings.Join(r.diary, "\n") + "\n"
	errs = append(errs, os.WriteFile(filepath.Join(to, "diary.txt"), []byte(diary), 0o644))
	return errors.Join(errs...)
}
