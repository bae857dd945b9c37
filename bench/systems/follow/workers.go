package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/connectraft/connect/example/queue/queue"
)

// waiter is a worker that waits on one node. Each kind of worker is a method that runs until its context ends.
type waiter struct {
	node
	receipts chan receipt
	running  sync.WaitGroup // the worker and its processes
}

func (w *waiter) report(ctx context.Context, r receipt) error {
	select {
	case w.receipts <- r:
	case <-ctx.Done():
	}
	return ctx.Err()
}

// take claims until the queue is empty, as a worker must. It reports the job only then, so that the next job finds the worker waiting.
// claim returns the answer to a claim as text.
func (w *waiter) take(ctx context.Context, claim func() (string, error)) error {
	r := receipt{told: time.Now()}
	for {
		reply, err := claim()
		switch {
		case err != nil:
			return err
		case strings.Contains(reply, job):
			r.claimed = time.Now()
		case !strings.Contains(reply, "EMPTY"):
			return fmt.Errorf("a claim was answered with %q", reply)
		default:
			return w.report(ctx, r)
		}
	}
}

// inGo is the loop of queue.Work, which would not tell when its answer came.
func (w *waiter) inGo(ctx context.Context) error {
	c, err := w.open()
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	claim := func() (string, error) {
		lease, err := queue.Claim.Call(ctx, c, queue.ClaimArgs{For: time.Hour})
		if errors.Is(err, queue.ErrEmpty) {
			return "EMPTY", nil
		}
		return lease.Job, err
	}
	for _, err := range queue.Offers.Watch(ctx, c, struct{}{}) {
		if err == nil {
			err = w.take(ctx, claim)
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

func (w *waiter) curlStream(ctx context.Context) error {
	return w.eachLine(w.curl(ctx, "/offers", "-N", "-H", "Accept: text/event-stream"), "data:", func() error { return w.takeWithCurl(ctx) })
}

func (w *waiter) curlLong(ctx context.Context) error {
	for id := ""; ; {
		reply, err := output(w.curl(ctx, "/offers", "-o", "/dev/null", "-w", "%{http_code} %header{connect-id}", "-H", "Connect-After: "+id))
		if err != nil {
			return err
		}
		var isChanged bool
		if id, isChanged = strings.CutPrefix(reply, "200 "); !isChanged {
			return fmt.Errorf("a long request was answered with %q", reply)
		}
		if err := w.takeWithCurl(ctx); err != nil {
			return err
		}
	}
}

func (w *waiter) takeWithCurl(ctx context.Context) error {
	return w.take(ctx, func() (string, error) { return output(w.curl(ctx, "/claim", "-d", `{"for":"1h"}`)) })
}

func (w *waiter) subscribe(ctx context.Context) error {
	return w.subscribeWith(ctx, func() (string, error) { return output(w.redisCLI(ctx, "--json", "claim", "1h")) })
}

// subscribePiped writes its claims to the input of one redis-cli.
func (w *waiter) subscribePiped(ctx context.Context) error {
	command := w.redisCLI(ctx, "--json")
	in, err := command.StdinPipe()
	if err != nil {
		return err
	}
	replies, err := w.start(command)
	if err != nil {
		return err
	}
	return w.subscribeWith(ctx, func() (string, error) {
		if _, err := io.WriteString(in, "claim 1h\n"); err != nil {
			return "", err
		}
		return replies.ReadString('\n')
	})
}

func (w *waiter) subscribeWith(ctx context.Context, claim func() (string, error)) error {
	return w.eachLine(w.redisCLI(ctx, "subscribe", "offers"), "message", func() error { return w.take(ctx, claim) })
}

func (w *waiter) blpop(ctx context.Context) error {
	if err := w.report(ctx, receipt{}); err != nil { // BLPOP has no first answer
		return err
	}
	return w.eachLine(w.redisCLI(ctx, "-r", "-1", "blpop", "jobs", "0"), job, func() error {
		now := time.Now()
		return w.report(ctx, receipt{now, now})
	})
}

func (w *waiter) curl(ctx context.Context, path string, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, "curl", append(args, "-s", "--noproxy", "*", "http://"+w.HTTP+path)...)
}

func (w *waiter) redisCLI(ctx context.Context, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, "redis-cli", append([]string{"-u", "redis://" + w.Client}, args...)...)
}

// eachLine runs a command, and calls do for each line of its output that has the prefix.
func (w *waiter) eachLine(command *exec.Cmd, prefix string, do func() error) error {
	lines, err := w.start(command)
	for err == nil {
		var line string
		if line, err = lines.ReadString('\n'); strings.HasPrefix(line, prefix) {
			err = do()
		}
	}
	return err
}

// start starts a command, and returns its output.
func (w *waiter) start(command *exec.Cmd) (*bufio.Reader, error) {
	out, err := command.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := command.Start(); err != nil {
		return nil, err
	}
	w.running.Go(func() { _ = command.Wait() }) // the reader sees an early end
	return bufio.NewReader(out), nil
}

func output(command *exec.Cmd) (string, error) {
	out, err := command.Output()
	return string(out), err
}
