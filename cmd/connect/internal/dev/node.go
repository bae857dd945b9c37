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
	devPause     = time.Second      // before a process that has ended is started again
	devTries     = 3                // how often a process may fail to start in a row, before the node counts as down
	devLongPause = 5 * time.Second  // between the further attempts, which are not printed
	devStopTime  = 15 * time.Second // for a process that was asked to end
)

// devNode keeps the process of one member running.
type devNode struct {
	config.Member
	dev      *dev
	binary   atomic.Pointer[string] // for the next start
	down     atomic.Pointer[error]  // why the node does not start; nil = it does, or may
	restarts chan chan<- *process   // requests, each with a place for the new process
}

func newDevNode(d *dev, m config.Member) *devNode {
	n := &devNode{Member: m, dev: d, restarts: make(chan chan<- *process)}
	n.use(d.program.path)
	return n
}

// use sets the executable for the next start.
func (n *devNode) use(binary string) { n.binary.Store(&binary) }

// failure returns why the node does not start, or nil.
func (n *devNode) failure() error {
	if err := n.down.Load(); err != nil {
		return *err
	}
	return nil
}

// restart ends the process, and returns a new one of binary. It returns nil if ctx ends.
func (n *devNode) restart(ctx context.Context, binary string) *process {
	n.use(binary)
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

// keep runs the node until ctx ends, and starts it again when it ends by itself.
func (n *devNode) keep(ctx context.Context) {
	var asked chan<- *process
	for short := 0; ctx.Err() == nil; { // short counts the processes in a row that have failed to start
		wasAsked := asked != nil
		if wasAsked {
			short = 0
			n.down.Store(nil)
		}
		p := n.start()
		if short < devTries {
			n.announce(p)
		}
		if wasAsked {
			asked <- p
		}
		short++
		if asked = n.wait(ctx, p.ended, time.After(MinUptime)); asked == nil && ctx.Err() == nil && !p.hasEnded() {
			if short = 0; n.down.Swap(nil) != nil {
				n.announce(p)
			}
			asked = n.wait(ctx, p.ended, nil)
		}
		if asked != nil || ctx.Err() != nil {
			p.stop()
			continue
		}
		pause := devPause
		switch {
		case short >= devTries:
			pause = devLongPause
			err := fmt.Errorf("node %d failed to start: %w", n.ID, p.explain())
			n.down.Store(&err)
		case !wasAsked || short == 0: // else the caller of restart tells
			n.dev.say("node %d exited (%v); restarting", n.ID, p.err)
		}
		asked = n.wait(ctx, nil, time.After(pause))
	}
}

// wait returns a request for a restart, or nil after any other event.
func (n *devNode) wait(ctx context.Context, ended <-chan struct{}, timeout <-chan time.Time) chan<- *process {
	select {
	case asked := <-n.restarts:
		return asked
	case <-ended:
	case <-timeout:
	case <-ctx.Done():
	}
	return nil
}

func (n *devNode) announce(p *process) {
	if p.command.Process != nil {
		n.dev.say("node %d started as process %d", n.ID, p.command.Process.Pid)
	}
}

// process is one run of a node.
type process struct {
	command *exec.Cmd
	log     string // the file with its output,
	from    int64  // which begins at this offset
	ended   chan struct{}
	err     error // why it has ended; not nil once ended is closed
}

// start returns a new process of the node. It has ended already if it could not be started.
func (n *devNode) start() *process {
	args := append([]string{"-config", n.dev.file, "-id", strconv.FormatUint(n.ID, 10), "-data", dataOf(n.ID)}, n.dev.serviceFlags...)
	p := &process{log: logOf(n.ID), ended: make(chan struct{}), command: exec.Command(*n.binary.Load(), args...)}
	// keep repeats a start that fails, and tells why. Programs of earlier releases would refuse the flag -wait.
	p.command.Env = append(os.Environ(), "CONNECT_START_WAIT=0")
	log, err := os.OpenFile(p.log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err == nil {
		defer log.Close()
		p.from, _ = log.Seek(0, io.SeekEnd) // after an error explain reads too much
		p.command.Stdout, p.command.Stderr = log, log
		err = n.dev.starter.Start(p.command)
	}
	if err != nil {
		p.err = err
		close(p.ended)
		return p
	}
	go func() {
		p.err = cmp.Or(p.command.Wait(), errors.New("exit status 0"))
		close(p.ended)
	}()
	return p
}

func (p *process) hasEnded() bool {
	select {
	case <-p.ended:
		return true
	default:
		return false
	}
}

// stop ends the process, and waits for that.
func (p *process) stop() {
	if !p.hasEnded() && p.command.Process.Signal(syscall.SIGTERM) == nil { // Windows has no such signal
		select {
		case <-p.ended:
		case <-time.After(devStopTime):
		}
	}
	if !p.hasEnded() {
		_ = p.command.Process.Kill() // it may have ended meanwhile
	}
	<-p.ended
}

func (n *devNode) adminAddress() string { return admin.Dialable(n.Admin, n.Peer) }

// status asks the node about all its groups.
func (n *devNode) status(ctx context.Context) (*admin.Status, error) {
	return n.dev.members.Ask(ctx, admin.Member{ID: n.ID, Admin: n.adminAddress()}, 0)
}

// ready returns nil if the node serves, or else why it does not. It needs no token.
func (n *devNode) ready(ctx context.Context) error {
	if n.failure() != nil { // what answers at its address is not this node
		return errors.New("failed to start")
	}
	ctx, cancel := context.WithTimeout(ctx, remote.AskTimeout)
	defer cancel()
	way := n.dev.members.Route
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, dial.URL(way.Scheme, n.adminAddress())+"/readyz", nil)
	if err != nil {
		return err
	}
	response, err := way.HTTP.Do(request)
	if err != nil {
		return remote.PlainError(err)
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusOK {
		return nil
	}
	reason, _ := io.ReadAll(io.LimitReader(response.Body, lastWordsMax)) // a part of it will do
	return errors.New(strings.TrimSpace(string(reason)))
}
