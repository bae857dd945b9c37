package dev

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/system/dial"
)

const (
	restartDelay     = time.Second      // delay before restarting a process that exited
	maxFailedStarts  = 3                // consecutive failed starts after which the node is considered down
	downRestartDelay = 5 * time.Second  // delay between further attempts, which are not logged
	stopTimeout      = 15 * time.Second // grace period between SIGTERM and SIGKILL
)

// devNode supervises one member's process.
type devNode struct {
	config.Member
	dev      *dev
	binary   atomic.Pointer[string] // path of the binary for the next start
	down     atomic.Pointer[error]  // the startup error while the node is down; otherwise nil
	restarts chan chan<- *process   // restart requests; each channel receives the new process
}

func newDevNode(d *dev, m config.Member) *devNode {
	n := &devNode{Member: m, dev: d, restarts: make(chan chan<- *process)}
	n.setBinary(d.program.path)
	return n
}

func (n *devNode) setBinary(binary string) { n.binary.Store(&binary) }

// failure returns the startup error if the node is down.
func (n *devNode) failure() error {
	if err := n.down.Load(); err != nil {
		return *err
	}
	return nil
}

// restart stops the current process and starts binary. It returns the new process, or nil if ctx is done.
func (n *devNode) restart(ctx context.Context, binary string) *process {
	n.setBinary(binary)
	started := make(chan *process, 1)
	select {
	case n.restarts <- started:
	case <-ctx.Done():
		return nil
	}
	select {
	case p := <-started:
		return p
	case <-ctx.Done():
		return nil
	}
}

// supervise runs the node until ctx is done, restarting it on request and whenever it exits.
func (n *devNode) supervise(ctx context.Context) {
	var restart chan<- *process
	for failedStarts := 0; ctx.Err() == nil; {
		wasRequested := restart != nil
		if wasRequested {
			failedStarts = 0
			n.down.Store(nil)
		}
		p := n.start()
		if failedStarts < maxFailedStarts {
			n.logStart(p)
		}
		if wasRequested {
			restart <- p
		}
		failedStarts++
		if restart = n.wait(ctx, p.exited, time.After(MinUptime)); restart == nil && ctx.Err() == nil && !p.hasExited() {
			if failedStarts = 0; n.down.Swap(nil) != nil {
				n.logStart(p)
			}
			restart = n.wait(ctx, p.exited, nil)
		}
		if restart != nil || ctx.Err() != nil {
			p.stop()
			continue
		}
		pause := restartDelay
		switch {
		case failedStarts >= maxFailedStarts:
			pause = downRestartDelay
			err := fmt.Errorf("node %d failed to start: %w", n.ID, p.explain())
			n.down.Store(&err)
		case !wasRequested || failedStarts == 0: // otherwise the caller of restart reports the failure
			n.dev.logf("node %d exited (%v); restarting", n.ID, p.err)
		}
		restart = n.wait(ctx, nil, time.After(pause))
	}
}

// wait returns a restart request, or nil after any other event.
func (n *devNode) wait(ctx context.Context, exited <-chan struct{}, timeout <-chan time.Time) chan<- *process {
	select {
	case restart := <-n.restarts:
		return restart
	case <-exited:
	case <-timeout:
	case <-ctx.Done():
	}
	return nil
}

func (n *devNode) logStart(p *process) {
	if p.command.Process != nil {
		n.dev.logf("node %d started as process %d", n.ID, p.command.Process.Pid)
	}
}

// process is one run of a node.
type process struct {
	command *exec.Cmd
	log     string // path of the log file
	from    int64  // offset at which this run's output starts
	exited  chan struct{}
	err     error // exit status; non-nil once exited is closed
}

// start launches the node. On failure, the returned process is already marked as exited.
func (n *devNode) start() *process {
	args := append([]string{"-config", n.dev.file, "-id", strconv.FormatUint(n.ID, 10), "-data", dataOf(n.ID)}, n.dev.serviceFlags...)
	p := &process{log: logOf(n.ID), exited: make(chan struct{}), command: exec.Command(*n.binary.Load(), args...)}
	// Make the node fail fast, since supervise retries and reports failed starts.
	p.command.Env = append(os.Environ(), "CONNECT_START_WAIT=0")
	log, err := os.OpenFile(p.log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err == nil {
		defer log.Close()
		p.from, _ = log.Seek(0, io.SeekEnd) // on error, explain merely includes older output
		p.command.Stdout, p.command.Stderr = log, log
		err = n.dev.starter.Start(p.command)
	}
	if err != nil {
		p.err = err
		close(p.exited)
		return p
	}
	go func() {
		p.err = cmp.Or(p.command.Wait(), errors.New("exit status 0"))
		close(p.exited)
	}()
	return p
}

func (p *process) hasExited() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

// stop terminates the process and waits for it to exit.
func (p *process) stop() {
	if !p.hasExited() && p.command.Process.Signal(syscall.SIGTERM) == nil { // Windows has no such signal
		select {
		case <-p.exited:
		case <-time.After(stopTimeout):
		}
	}
	if !p.hasExited() {
		_ = p.command.Process.Kill() // it may have exited meanwhile
	}
	<-p.exited
}

func (n *devNode) adminAddress() string { return admin.Dialable(n.Admin, n.Peer) }

func (n *devNode) status(ctx context.Context) (*admin.Status, error) {
	return n.dev.members.Ask(ctx, admin.Member{ID: n.ID, Admin: n.adminAddress()}, 0)
}

// ready probes /readyz, which needs no token, and returns nil if the node is ready.
func (n *devNode) ready(ctx context.Context) error {
	if n.failure() != nil { // any response would come from another process
		return errors.New("failed to start")
	}
	ctx, cancel := context.WithTimeout(ctx, remote.RequestTimeout)
	defer cancel()
	transport := n.dev.members.Transport
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, dial.URL(transport.Scheme, n.adminAddress())+"/readyz", nil)
	if err != nil {
		return err
	}
	response, err := transport.HTTP.Do(request)
	if err != nil {
		return remote.PlainError(err)
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusOK {
		return nil
	}
	reason, _ := io.ReadAll(io.LimitReader(response.Body, logTailBytes)) // a partial message is enough
	return errors.New(strings.TrimSpace(string(reason)))
}
