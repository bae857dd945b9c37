package node

import (
	"errors"
	"io"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/value"
)

// Two members compare a group with one control request: the request has the checksums of one, the answer those of the other, and
// both draw the same conclusion (difference.go). Neither keeps the other's checksums. The exchange adds nothing to the log and
// does not wake a quiesced group. It is repeated only after one of them has applied more or has restarted.

const (
	compareEvery = 5 * time.Second
	// After each group the comparer pauses in proportion to the work, including that for the requests of peers. So the comparison
	// takes a few percent of one processor, however many groups there are and however slow their Hash is.
	groupPause  = 4 * time.Millisecond
	valuePause  = 5 * time.Microsecond  // for each value of a digest
	answerPause = 80 * time.Microsecond // for each answerSum that is sent
	hashPauses  = 50                    // times as long as Hash took
	pauseMax    = 10 * time.Minute
)

// checksums is what a replica tells a peer.
type checksums struct {
	// Program is a checksum of the commands and of the type of the state. An upgrade that adds a field may change answers and
	// checksums of states, so members with different programs compare nothing.
	Program uint64      `json:"program"`
	Build   uint64      `json:"build"` // see buildSum
	Applied uint64      `json:"applied"`
	Since   uint64      `json:"since"` // the state has not changed from this index to Applied
	Answers []answerSum `json:"answers,omitempty"`
	States  []stateSum  `json:"states,omitempty"` // the newest last
}

// comparer starts the exchanges of a node, one at a time. One goroutine runs it until the node closes.
type comparer struct {
	node     *Node
	wake     chan struct{} // a group has caught up
	commands uint64        // checksum of Options.Commands
	build    uint64        // see buildSum
}

func newComparer(n *Node) *comparer {
	c := &comparer{node: n, wake: make(chan struct{}, 1), build: buildSum()}
	for _, name := range slices.Sorted(maps.Keys(n.options.Commands)) {
		c.commands = value.Mix(c.commands, value.BytesSum([]byte(name+" "+n.options.Commands[name])))
	}
	return c
}

// buildSum identifies the executable by a checksum of its beginning, where the linker puts the build id. It is 0 if the file cannot
// be read.
func buildSum() uint64 {
	path, err := os.Executable()
	if err != nil {
		return 0
	}
	file, err := os.Open(path)
	if err != nil {
		return 0
	}
	defer func() { _ = file.Close() }()
	start, _ := io.ReadAll(io.LimitReader(file, 32<<10)) // any part will do
	return value.BytesSum(start)
}

func (c *comparer) run() {
	ticker := time.NewTicker(compareEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-c.wake:
		case <-c.node.stopping:
			return
		}
		c.node.groups.each(func(g *Group) {
			if !g.drive.CaughtUp.Load() || !g.machine.used.Load() || c.node.ctx.Err() != nil {
				return
			}
			if peers := g.peersToCompare(); len(peers) > 0 {
				c.pause(groupPause + time.Duration(g.compareWith(peers))*answerPause)
			}
			if rest := time.Duration(g.machine.rest.Swap(0)); rest > 0 {
				c.pause(min(rest, pauseMax))
			}
		})
	}
}

func (c *comparer) pause(d time.Duration) {
	select {
	case <-time.After(d):
	case <-c.node.stopping:
	}
}

// compareWith exchanges checksums with peers, and returns how many answers it sent. A failed exchange is repeated in the next round.
func (g *Group) compareWith(peers []uint64) (answers int) {
	own, err := g.checksums(g.comparedWithAll(), nil)
	if err != nil {
		return 0
	}
	for _, peer := range peers {
		before := g.comparisonWith(peer)
		a, err := g.node.control.query(g.id, peer, controlRequest{Op: opCompare, Version: before.upTo, Sums: own})
		switch {
		case err == nil && a.Sums != nil:
			g.judge(peer, before.of, own, a.Sums)
		case errors.Is(err, ErrInvalidChange), errors.Is(err, ErrGroupFailed): // an earlier release, or its group has stopped
			g.judge(peer, before.of, own, nil)
		}
	}
	return len(own.Answers)
}

// serveCompare is the peer's side of compareWith.
func (g *Group) serveCompare(r controlRequest) (controlResponse, error) {
	if r.Sums == nil {
		return controlResponse{}, drive.ErrFrame
	}
	before := g.comparisonWith(r.from)
	own, err := g.checksums(r.Version, r.Sums)
	if err != nil {
		return controlResponse{}, err
	}
	g.judge(r.from, before.of, own, r.Sums)
	return controlResponse{Sums: own}, nil
}

// checksums gets this replica's checksums from the apply stage, with those of the answers after an index. other is what the peer
// has sent, nil if this node asks.
func (g *Group) checksums(after uint64, other *checksums) (*checksums, error) {
	if g.drive.Failure() != nil {
		return nil, ErrGroupFailed
	}
	if g.checks.waiting.Add(1) > inspectionsMax {
		g.checks.waiting.Add(-1)
		return nil, drive.ErrBusy
	}
	done := make(chan *checksums, 1)
	collect := func() {
		g.checks.waiting.Add(-1)
		done <- g.collectChecksums(after, other)
	}
	if !g.tasks.put(drive.Task{Inspect: collect}) {
		return nil, drive.ErrGroupNotRunning
	}
	select {
	case own := <-done:
		return own, nil
	case <-time.After(g.node.drive.ElectionTimeout() / 2):
		return nil, drive.ErrBusy
	case <-g.node.stopping:
		return nil, ErrClosed
	}
}

// inspectionsMax bounds the calls of checksums that are queued for a state machine that hangs.
const inspectionsMax = 16

// collectChecksums runs in the apply stage.
func (g *Group) collectChecksums(after uint64, other *checksums) *checksums {
	m, applied := g.machine, g.Applied()
	if g.checks.program == 0 {
		g.checks.program = value.Mix(g.node.comparer.commands, value.Form(stateTypeOf(m)))
	}
	own := &checksums{Program: g.checks.program, Build: g.node.comparer.build, Applied: applied, Since: m.unchangedSince(applied),
		Answers: slices.Clone(m.answersAfter(after)), States: slices.Clone(m.states)}
	if other == nil || own.isLevelWith(other) {
		own.States = append(own.States, m.stateAt(applied))
	}
	m.armed = true
	return own
}

// hasState reports whether there is a checksum of a state.
func (c *checksums) hasState() bool {
	return slices.ContainsFunc(c.States, func(s stateSum) bool { return len(s.Sums) > 0 })
}

// hasWholeState reports whether there is a checksum of a state, and none leaves a part out.
func (c *checksums) hasWholeState() bool {
	return c.hasState() && !slices.ContainsFunc(c.States, func(s stateSum) bool { return s.Partial })
}

// isLevelWith reports whether two replicas have applied the same commands.
func (c *checksums) isLevelWith(other *checksums) bool {
	return max(c.Since, other.Since) <= min(c.Applied, other.Applied)
}
