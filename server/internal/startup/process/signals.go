// Package process sets up the process of a program that calls server.Main: its signals, its output, its log and its
// garbage collector. A program that embeds a server keeps its own settings.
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

// UntilStopped returns a context that ends with the first SIGTERM or SIGINT. No other signal that a
// terminal, a service manager or a log reader causes ends the node by accident:
//
//   - SIGHUP, from a terminal that closes or a "reload" that there is nothing for, does nothing.
//   - SIGPIPE, when the reader of stdout or stderr has ended, does nothing.
//   - SIGTERM and SIGINT often come twice, from the terminal and from a parent that passes them on, or
//     from an impatient script. Only one that comes later than twiceTime ends the process at once.
//   - SIGQUIT ends the process with the stacks of all goroutines, as in every Go program, and does not
//     wait for ever for a reader.
//
// It is called once, before anything is started, and watches until the process ends.
func UntilStopped(stderr io.Writer) context.Context {
	ctx, cancel := context.WithCancelCause(context.Background())
	signals := make(chan os.Signal, 16)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE, syscall.SIGQUIT)
	go func() {
		for s := range signals {
			switch s {
			case syscall.SIGQUIT:
				signal.Reset(s) // the next one does not need this goroutine
				_, _ = fmt.Fprintln(stderr, "SIGQUIT: quit")
				_ = pprof.Lookup("goroutine").WriteTo(stderr, 2)
				os.Exit(2) // as Go's own handler of the signal does
			case os.Interrupt, syscall.SIGTERM:
				if ctx.Err() == nil {
					cancel(fmt.Errorf("%v signal received", s))
					time.AfterFunc(twiceTime, func() { signal.Reset(os.Interrupt, syscall.SIGTERM) })
				}
			}
		}
	}()
	return ctx
}

// twiceTime is the time within which two signals to stop count as one.
const twiceTime = time.Second
