package harness

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"
)

// CLI runs cmd/connect and logs each invocation.
type CLI struct {
	Binary  string
	LogPath string
	// Epoch is the time that the log's timestamps are relative to.
	Epoch time.Time
}

// Invocation is one run of the CLI.
type Invocation struct {
	*Process
	output lineLimiter
}

// Start starts a command. It is killed when ctx is done or, if maxLines is positive, once it has printed that many lines.
func (c CLI) Start(ctx context.Context, args []string, maxLines int) (_ *Invocation, err error) {
	cmd, started := exec.CommandContext(ctx, c.Binary, args...), time.Since(c.Epoch)
	i := &Invocation{output: lineLimiter{cmd: cmd, maxLines: maxLines}}
	cmd.Stdout, cmd.Stderr = &i.output, &i.output
	SetProcessGroup(cmd)
	i.Process, err = start(cmd, func(state *os.ProcessState) {
		log, err := openLog(c.LogPath)
		if err != nil {
			return // The log is only a debugging aid.
		}
		defer log.Close()
		fmt.Fprintf(log, "%.1f-%.1f s connect %s: %v\n%s\n", started.Seconds(), time.Since(c.Epoch).Seconds(),
			strings.Join(args, " "), state, i.output.text)
	})
	return i, err
}

// Run runs a command to completion. It returns an error unless the exit code is 0.
func (c CLI) Run(ctx context.Context, args []string) (exitCode int, _ error) {
	i, err := c.Start(ctx, args, 0)
	if err != nil {
		return -1, err
	}
	if err := i.Err(); err != nil {
		return i.Wait(), fmt.Errorf("connect %s: %w", strings.Join(args, " "), err)
	}
	return 0, nil
}

// Err waits for the command. If it failed, Err returns an error with the end of its output.
func (i *Invocation) Err() error {
	if i.Wait() == 0 {
		return nil
	}
	return fmt.Errorf("%v: %s", i.cmd.ProcessState, strings.Join(lastLines(string(i.output.text), 2), "; "))
}

// lineLimiter collects the output of cmd, and kills cmd after maxLines lines.
type lineLimiter struct {
	cmd      *exec.Cmd
	maxLines int
	text     []byte
}

func (l *lineLimiter) Write(b []byte) (int, error) {
	l.text = append(l.text, b...)
	if l.maxLines > 0 && bytes.Count(l.text, []byte("\n")) >= l.maxLines {
		_ = l.cmd.Process.Kill() // It may have exited already.
	}
	return len(b), nil
}
