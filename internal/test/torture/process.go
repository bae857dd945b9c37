package torture

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"

	"github.com/connectraft/connect/internal/test/harness"
)

// process is a slot of the cluster and the node that occupies it, across restarts.
type process struct {
	// Node belongs to the run's goroutine, except for Client and the paths. Peer is the address of the slot's gateway.
	harness.Node

	cluster      *cluster
	number       int           // the slot number
	identity     atomic.Uint64 // ID, for other goroutines; it changes while no node runs
	admin        harness.AdminClient
	findings     *findings
	filled       atomic.Bool // its disk was filled since it was last found ready
	exitExpected atomic.Bool
}

func (p *process) id() uint64 { return p.identity.Load() }

var errAlreadyRunning = errors.New("the node is already running")

// start starts the node. Its exit is a violation unless stop was called.
func (p *process) start() error {
	if p.Running() {
		return errAlreadyRunning
	}
	p.exitExpected.Store(false)
	return p.cluster.Launch(p, p.checkExit)
}

func prepareCommand(cmd *exec.Cmd) {
	cmd.Env = append(os.Environ(), "CONNECT_START_WAIT=0") // Exit at once if a port is in use, so that checkExit detects it.
	harness.SetProcessGroup(cmd)
}

func (p *process) checkExit(state *os.ProcessState) {
	if p.exitExpected.Load() {
		return
	}
	switch last := harness.Tail(p.Log, 1); {
	case p.filled.Load() && strings.Contains(last, "no space left"):
	// A restart on a full disk may fail. The node is started again once there is free space.
	case strings.Contains(last, "address already in use"):
		p.findings.inconclusive("another program has taken a port of node %d", p.id())
	default:
		p.findings.violation("node %d exited unexpectedly (%v): see %s", p.id(), state, p.Log)
	}
}

// stop sends a signal that makes the node exit, and does not wait.
func (p *process) stop(s os.Signal) {
	p.exitExpected.Store(true)
	_ = p.Signal(s) // It may have exited already.
}

// kill sends SIGKILL to all the nodes before it waits for any of them.
func kill(nodes ...*process) {
	for _, p := range nodes {
		p.exitExpected.Store(true)
	}
	harness.Kill(nodes...)
}
