package node

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/raft/lifeid"
)

// programs is which commands the services of the other members know: while a cluster is upgraded, not all know the same,
// and an entry that a member cannot apply stops the group there. Each node tells its peers when they connect.
type programs struct {
	node *Node
	// elsewhere is what KnownElsewhere returns, by command; it is replaced as a whole. nil = all know the same.
	elsewhere atomic.Pointer[map[string][]Program]
	heard     chan struct{} // closed when all members have told, or had the time to
	once      sync.Once     // closes heard
	mu        struct {
		sync.Mutex
		told map[uint64]told // by node
	}
}

// told is what a node has told in one of its lives. It may start again with an older program, which tells nothing.
type told struct {
	life     uint64            // as Peers.Life
	commands map[string]string // as in Options.Commands
}

// Program is what another member's program knows of a command.
type Program struct {
	Member  uint64
	IsKnown bool
	Form    string // as in Options.Commands
}

func newPrograms(n *Node) *programs {
	p := &programs{node: n, heard: make(chan struct{})}
	p.mu.told = map[uint64]told{}
	if len(n.options.Commands) == 0 || len(n.options.Members) == 1 {
		p.settle()
	}
	return p
}

// settle ends the wait for members that have not told yet.
func (p *programs) settle() { p.once.Do(func() { close(p.heard) }) }

// tell tells a peer which commands this node knows. It does so on the lane of the beats: the first one, which tells the peer
// that this node has started again, arrives before.
func (p *programs) tell(peer uint64) {
	if len(p.node.options.Commands) == 0 {
		return
	}
	r := controlRequest{Ask: askKnows, Commands: p.node.options.Commands}
	if err := p.node.control.notify(peer, 0, r); err != nil {
		p.node.log.Debug("commands not told", "peer", peer, "err", err)
	}
}

// hear takes what a peer knows.
func (p *programs) hear(peer uint64, commands map[string]string) {
	p.mu.Lock()
	life, _ := p.node.drive.Peers.Life(peer)
	p.mu.told[peer] = told{life, commands}
	isLast, tellers := true, lifeid.Members(slices.Collect(maps.Keys(p.mu.told)))
	for _, m := range p.node.options.Members {
		isLast = isLast && (slices.Contains(tellers, m.ID) || m.ID == p.node.options.ID)
	}
	p.mu.Unlock()
	p.update()
	if isLast {
		p.settle()
	}
}

// isOver reports whether a peer has started again since it told something, and had the time to tell it anew.
func (p *programs) isOver(peer uint64, t told) bool {
	life, ticks := p.node.drive.Peers.Life(peer)
	return t.life != life && ticks >= int64(p.node.options.ElectionTicks)
}

// update works out anew which commands the members know in different forms. The membership loop does so too, because members come
// and go.
func (p *programs) update() {
	members, speaks := p.node.registry.members(), map[uint64]bool{}
	for _, s := range p.node.transport.Stats() {
		speaks[s.ID] = s.Connected && s.ReceivedFrames > 0 // a member that does not reach this node yet cannot tell
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.mu.told, p.isOver)
	elsewhere := map[string][]Program{}
	for name, own := range p.node.options.Commands {
		for _, id := range members {
			t, hasTold := p.mu.told[id]
			if !hasTold && (own == "" || !speaks[id]) {
				continue // an old version that knows the command, or not heard since this node started
			}
			if form, ok := t.commands[name]; !ok || form != own {
				elsewhere[name] = append(elsewhere[name], Program{lifeid.Member(id), ok, form})
			}
		}
	}
	for _, id := range members {
		for name, form := range p.mu.told[id].commands {
			if _, known := p.node.options.Commands[name]; !known {
				elsewhere[name] = append(elsewhere[name], Program{lifeid.Member(id), true, form})
			}
		}
	}
	if len(elsewhere) == 0 {
		p.elsewhere.Store(nil)
		return
	}
	p.elsewhere.Store(&elsewhere)
}

// differ reports whether some member knows other commands than this node, or knows one in another form.
func (p *programs) differ() bool { return p.elsewhere.Load() != nil }

// KnownElsewhere returns the other members whose program does not know a command of Options.Commands, or knows it in
// another form; of any other command, those whose program knows it. Usually there are none, and the call costs next to
// nothing. Soon after the start of a node it waits a moment for members that have not told yet, or until ctx ends.
//
// A node of a version of Connect that tells nothing knows the commands whose form is empty, and no others. A member that
// this node has not heard since its start counts as one that knows everything.
func (n *Node) KnownElsewhere(ctx context.Context, command string) []Program {
	select {
	case <-n.programs.heard:
	default:
		n.programs.wait(ctx)
	}
	if elsewhere := n.programs.elsewhere.Load(); elsewhere != nil {
		return (*elsewhere)[command]
	}
	return nil
}

// KnowsPrograms reports whether KnownElsewhere returns without waiting for other members.
func (n *Node) KnowsPrograms() bool {
	select {
	case <-n.programs.heard:
		return true
	default:
		return false
	}
}

// wait waits for members that have not told yet what they know.
func (p *programs) wait(ctx context.Context) {
	patience := time.NewTimer(2 * p.node.drive.ElectionTimeout())
	defer patience.Stop()
	select {
	case <-p.heard:
	case <-patience.C:
		p.update()
		p.settle()
	case <-ctx.Done():
	case <-p.node.stopping:
	}
}
