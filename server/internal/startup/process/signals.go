// Package process configures signal handling, output, logging and garbage collection for server.Main. An embedded server leaves
// these process-wide settings unchanged.
package process

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime/pprof"
	"syscall"
	"time"
)

// HandleSignals returns a context that is canceled by the first SIGTERM or SIGINT. It also prevents accidental termination:
//
//   - SIGHUP (a closed terminal or a reload request) and SIGPIPE (a closed output pipe) are ignored.
//   - SIGTERM and SIGINT often arrive twice, for example from both the terminal and the parent process. A second signal
//     terminates the process only after duplicateSignalWindow.
//   - SIGQUIT prints all goroutine stacks and exits, as usual in Go, but does not block on a stalled reader.
//
// Call it once, before startup. The handler runs until the process exits.
func HandleSignals(stderr io.Writer) context.Context {
	ctx, cancel := context.WithCancelCause(context.Background())
	signals := make(chan os.Signal, 16)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE, syscall.SIGQUIT)
	go func() {
		for s := range signals {
			switch s {
			case syscall.SIGQUIT:
				signal.Reset(s) // a second SIGQUIT must work even if this goroutine blocks
				_, _ = fmt.Fprintln(stderr, "SIGQUIT: quit")
				_ = pprof.Lookup("goroutine").WriteTo(stderr, 2)
				os.Exit(2) // the exit code of Go's default handler
			case os.Interrupt, syscall.SIGTERM:
				if ctx.Err() == nil {
					cancel(fmt.Errorf("%v signal received", s))
					time.AfterFunc(duplicateSignalWindow, func() { signal.Reset(os.Interrupt, syscall.SIGTERM) })
				}
			}
		}
	}()
	return ctx
}

// duplicateSignalWindow is the period during which repeated termination signals are ignored.
const duplicateSignalWindow = time.Second
