package trial

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime/pprof"
	"runtime/trace"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/connectraft/connect/internal/operate/load"
)

// Profiler records one process for a duration. kind is "profile" for a CPU profile, or "trace" for an execution trace, as in the
// paths of /debug/pprof.
type Profiler func(ctx context.Context, kind string, duration time.Duration) ([]byte, error)

// Profiled is a [System] whose servers can be profiled.
type Profiled interface {
	// Profilers returns a profiler for each server, by the server's role.
	Profilers() map[string]Profiler
}

// profilersOf returns the profilers of a system's servers, if any, and that of this process.
func profilersOf(system System) map[string]Profiler {
	profilers := map[string]Profiler{}
	if servers, ok := system.(Profiled); ok {
		profilers = servers.Profilers()
	}
	profilers["main"] = profileSelf
	return profilers
}

// Profile runs the row once for CPU profiles and once for traces, so that neither distorts the other or the row's figures. It
// writes the files ROW.PROCESS.KIND to a directory, or does nothing if that is "".
func (r Row) Profile(ctx context.Context, dial load.Dial, directory string, profilers map[string]Profiler) error {
	if directory == "" {
		return nil
	}
	if err := os.MkdirAll(directory, 0o755); err != nil {
		return err
	}

	r.WarmUp = 0
	prefix := filepath.Join(directory, regexp.MustCompile(`\W+`).ReplaceAllString(r.Name, "-"))
	for _, kind := range []string{"profile", "trace"} {
		running, ctx := errgroup.WithContext(ctx)
		for process, record := range profilers {
			running.Go(func() error {
				data, err := record(ctx, kind, r.Duration)
				if err != nil {
					return fmt.Errorf("%s of %s: %w", kind, process, err)
				}
				return os.WriteFile(prefix+"."+process+"."+kind, data, 0o644)
			})
		}
		running.Go(func() error {
			_, err := r.Run(ctx, dial)
			return err
		})
		if err := running.Wait(); err != nil {
			return err
		}
	}
	return nil
}

// profileSelf is the Profiler of this process.
func profileSelf(ctx context.Context, kind string, duration time.Duration) ([]byte, error) {
	start, stop := pprof.StartCPUProfile, pprof.StopCPUProfile
	if kind == "trace" {
		start, stop = trace.Start, trace.Stop
	}

	var data bytes.Buffer
	if err := start(&data); err != nil {
		return nil, err
	}
	select {
	case <-ctx.Done():
	case <-time.After(duration):
	}
	stop()
	return data.Bytes(), ctx.Err()
}
