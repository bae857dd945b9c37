package server

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/system/escape"
	"github.com/connectraft/connect/internal/system/logqueue"
	"github.com/connectraft/connect/internal/system/memory"
	"github.com/connectraft/connect/server/internal/backend"
	"github.com/connectraft/connect/server/internal/boot"
	"github.com/connectraft/connect/server/internal/process"
)

// Exit codes of a program that calls Main.
const (
	exitFailure = 1 // it could not start, or could not go on
	exitConfig  = 2 // the command line or the configuration is wrong; nothing was started
)

// Main runs a service as the main function of a program. It reads the flags
//
//	-config FILE  the cluster file; else $CONNECT_CONFIG, else cluster.toml
//	-id N         this node's ID; else $CONNECT_NODE_ID, else the file's
//	-data DIR     its data directory; else $CONNECT_NODE_DATA, else the file's
//	-format FORM  text or json, of the log; else $CONNECT_OUTPUT_FORMAT, else the file's
//	-level LEVEL  the minimum log level: debug, info, warn or error; else $CONNECT_OUTPUT_LEVEL, else the file's
//	-wait TIME    how long to wait at the start for each thing that is not ready, such as a port in use, a
//	              certificate or a disk; else $CONNECT_START_WAIT, else 90s. 0 = do not wait,
//	              and do not check that the disk is mounted
//	-version      prints the version and exits
//	-types        prints the stored types of the service, for connect upgrade check, and exits
//	-replay N     applies the log of a stopped node, in the directory of -data, up to index N, prints
//	              what the state is then, and exits; if a read follows the flags, prints its response.
//	              N = 0: all that is known to be committed
//	-group N      the group of -replay, 1 unless it is given
//
// and serves until SIGTERM or SIGINT, when it finishes what is in flight; a second signal ends it at once
// if it comes more than a second later. SIGHUP does nothing. It logs to stderr and does not return: it exits
// with 0 after a signal, 1 after a failure, and 2, having started nothing, when the flags or the
// configuration are wrong, after printing every problem to stderr. When -wait expires, the exit code is
// that of the error: 2 for the files of certificates and users, else 1.
//
// A reader of stdout or stderr that hangs does not block the process, and one that exits does not end it. The log
// tells how many lines were dropped meanwhile. On Linux this also holds for what the service prints itself, which
// is dropped silently.
func Main(service Service) {
	log := process.LogOutput()
	stderr := &process.TimeoutWriter{Writer: log}
	ctx := process.UntilStopped(&process.TimeoutWriter{Writer: log})
	os.Exit(run(ctx, os.Args[0], os.Args[1:], service, os.Stdout, stderr, log))
}

func run(ctx context.Context, name string, args []string, service Service,
	stdout, stderr, log io.Writer) int {
	stderr = escape.Writer{Raw: stderr}
	flags := flag.NewFlagSet(name, flag.ContinueOnError)
	flags.SetOutput(stderr)
	file := flags.String("config", "", "cluster `file` (default $CONNECT_CONFIG or cluster.toml)")
	id := flags.String("id", "", "`ID` of this node (default $CONNECT_NODE_ID or the value in the cluster file)")
	data := flags.String("data", "", "data `directory` (default $CONNECT_NODE_DATA or the value in the cluster file)")
	format := flags.String("format", "", "log `format`, text or json (default $CONNECT_OUTPUT_FORMAT or the value in the cluster file)")
	level := flags.String("level", "", "minimum log `level` (default $CONNECT_OUTPUT_LEVEL or the value in the cluster file)")
	wait := flags.String("wait", "", "maximum `time` to wait for a port, file or disk (default $CONNECT_START_WAIT or "+defaultWait+")")
	version := flags.Bool("version", false, "print the version and exit")
	types := flags.Bool("types", false, "print the stored types, for connect upgrade check, and exit")
	replayTo := flags.String("replay", "", "apply the log in the data directory up to `index` and show the state; 0 = all")
	group := flags.Uint64("group", backend.FirstGroup, "`group` to replay with -replay")
	err := flags.Parse(args)
	switch {
	case errors.Is(err, flag.ErrHelp):
		return 0
	case err == nil && flags.NArg() > 0 && *replayTo == "":
		_, _ = fmt.Fprintf(stderr, "%s: unexpected argument %q\n", name, flags.Arg(0))
		return exitConfig
	case err != nil:
		return exitConfig
	case *version:
		_, _ = fmt.Fprintln(stdout, backend.BuildVersion())
		return 0
	case *types:
		if err := service.printTypes(stdout); err != nil {
			_, _ = fmt.Fprintf(stderr, "%s: %v\n", name, err)
			return exitFailure
		}
		return 0
	}
	if *replayTo != "" {
		if err := replayLog(escape.Writer{Raw: stdout}, stderr, service, *data, *group, *replayTo, flags.Args()); err != nil {
			_, _ = fmt.Fprintf(stderr, "%s: %v\n", name, err)
			return exitFailure
		}
		return 0
	}
	limit, err := startWait(*wait)
	if err != nil {
		_, _ = fmt.Fprintf(stderr, "%s: %v\n", name, err)
		return exitConfig
	}
	cfg, err := awaitConfig(ctx, *file, config.Overrides{ID: *id, Data: *data, Format: *format, Level: *level}, limit, log)
	if errors.Is(err, boot.ErrStopped) {
		return 0
	}
	if err != nil {
		_, _ = fmt.Fprintln(stderr, err)
		if p, ok := errors.AsType[*config.Problem](err); ok && *file == "" && p.Key == "" && errors.Is(p, fs.ErrNotExist) {
			_, _ = fmt.Fprintf(stderr, "%s: specify the cluster file with -config or $CONNECT_CONFIG\n", name)
		}
		return exitConfig
	}
	from := new(slog.LevelVar)
	logger, endLog := logqueue.Protect(slog.New(process.NewLogHandler(log, cfg.Output, from)))
	defer endLog()
	warnOfOtherData(clusterFile(*file), cfg.Node.Data, logger)
	cfg.Limits.Memory = memory.Limit(cfg.Limits.Memory) // before the next line changes the limit of the runtime
	process.LimitHeap(cfg.Limits.Memory)
	go process.BoundGarbage(ctx)
	err = runWith(ctx, cfg, service, Options{Logger: logger, Level: from, waiter: &boot.Waiter{Limit: limit, Logger: logger}})
	if wrong, ok := errors.AsType[*config.Error](err); ok { // in the file of users
		_, _ = fmt.Fprintln(stderr, wrong)
		return exitConfig
	}
	if err != nil {
		logger.Error("stopped", "error", err)
		return exitFailure
	}
	return 0
}
