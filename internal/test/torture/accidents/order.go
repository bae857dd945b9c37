package accidents

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// order is a command that the operator repeats until it succeeds.
type order struct {
	words []string
	then  func() error // what the operator does after it has succeeded
	last  string       // the error of the last attempt
	told  string       // the last such error that the diary has
	next  time.Time    // when to repeat it
}

// attempt is a run of cmd/connect.
type attempt struct {
	order   *order
	command *exec.Cmd
	output  output
	ended   chan struct{}
}

// operator runs the command line as an operator of the cluster would.
type operator struct {
	binary string
	file   string // of the cluster
	log    string // file with every command and what it said
	began  time.Time
}

// attemptMax is how long one command may try.
const attemptMax = 10 * time.Second

// start starts a command. If lines is above 0, the command is killed once it has printed that many
// lines.
func (o *operator) start(ctx context.Context, given *order, lines int) (*attempt, error) {
	words := slices.Concat(given.words, []string{"--config", o.file, "--timeout", attemptMax.String()})
	a := &attempt{order: given, command: exec.CommandContext(ctx, o.binary, words...), ended: make(chan struct{})}
	a.command.Stdout, a.command.Stderr = &a.output, &a.output
	shield(a.command)
	if lines > 0 {
		a.output.limit, a.output.full = lines, a.kill
	}
	begin := time.Now()
	if err := a.command.Start(); err != nil {
		return nil, err
	}
	go func() { // ends with the process; the caller waits for that
		defer close(a.ended)
		_ = a.command.Wait() // the exit code tells
		o.note(begin, words, a)
	}()
	return a, nil
}

// unknown is the exit code of a change that did not finish in time and continues when the command is
// repeated. attempts is how often complete runs the command.
const (
	unknown  = 3
	attempts = 6
)

// complete runs a change until it is done: on a busy machine one attempt may not be enough.
func (o *operator) complete(ctx context.Context, words ...string) error {
	for range attempts - 1 {
		if code, err := o.try(ctx, words); code != unknown {
			return err
		}
	}
	return o.run(ctx, words...)
}

// run runs a command to its end.
func (o *operator) run(ctx context.Context, words ...string) error {
	_, err := o.try(ctx, words)
	return err
}

// try runs a command to its end, and returns its exit code.
func (o *operator) try(ctx context.Context, words []string) (int, error) {
	a, err := o.start(ctx, &order{words: words}, 0)
	if err != nil {
		return -1, err
	}
	<-a.ended
	code := a.command.ProcessState.ExitCode()
	if err := a.err(); err != nil {
		return code, fmt.Errorf("connect %s: %w", strings.Join(words, " "), err)
	}
	return code, nil
}

func (o *operator) note(begin time.Time, words []string, a *attempt) {
	f, err := os.OpenFile(o.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return // it is for people only
	}
	defer f.Close()
	fmt.Fprintf(f, "%.1f-%.1f s connect %s: %v\n%s\n", begin.Sub(o.began).Seconds(),
		time.Since(o.began).Seconds(), strings.Join(words, " "), a.command.ProcessState, a.output.text())
}

func (a *attempt) kill() { _ = a.command.Process.Kill() } // it may have ended by itself

func (a *attempt) running() bool {
	select {
	case <-a.ended:
		return false
	default:
		return true
	}
}

// err returns nil if the finished command succeeded.
func (a *attempt) err() error {
	if a.command.ProcessState.ExitCode() == 0 {
		return nil
	}
	return fmt.Errorf("%v: %s", a.command.ProcessState, lastLines(a.output.text(), 2))
}

func lastLines(text string, count int) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return strings.Join(lines[max(0, len(lines)-count):], "; ")
}

// output keeps what a command prints.
type output struct {
	limit int    // of lines; 0 is none
	full  func() // called when the limit is reached

	mu struct {
		sync.Mutex
		bytes.Buffer
		lines int
	}
}

func (o *output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	before := o.mu.lines
	o.mu.lines += bytes.Count(b, []byte("\n"))
	if o.limit > 0 && before < o.limit && o.mu.lines >= o.limit {
		o.full()
	}
	return o.mu.Write(b)
}

func (o *output) text() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.mu.String()
}

func newOperator(binary string, c *cluster, began time.Time) *operator {
	return &operator{binary: binary, file: c.file(), log: filepath.Join(c.dir, "operator.log"), began: began}
}
