package node

import (
	"math/rand/v2"
	"runtime"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/system/async"
	"github.com/connectraft/connect/transport"
	"github.com/connectraft/connect/wal"
)

// groupEnvironment implements the interfaces that a drive.Group requires. More methods are in stages.go, call.go,
// membership.go and snapshots.go.
type groupEnvironment struct{ *Group }

func (s groupEnvironment) OnStartupResponse() { async.Signal(s.startupWake) }

func (s groupEnvironment) OnCaughtUp() {
	s.divergence.OnCaughtUp()
	s.node.addressUpdater.check(s.Group)
	if s.id == apply.FirstGroup {
		s.node.membershipLoop.kick() // publishes a new address hint without delay
		s.node.reconciler.kick()
	}
}

func (s groupEnvironment) OnStop() { s.admission.close() }

func (s groupEnvironment) Emit(e drive.Notification) { s.emit(eventOf(e)) }

// process implements drive.Process. The methods that use the log writer's queue are in logwriter.go.
type process struct{ *Node }

var _ drive.Process = process{}

func (p process) Fail(err error) { p.fail(err) }

func (p process) Append(u wal.Update) error { return p.logWriter.appendNow(u) }
func (p process) Read(work func())          { p.directory.readForPeer(work) }

func (p process) Random() uint64                  { return rand.Uint64() }
func (p process) Emit(e drive.Notification)       { p.events.emit(eventOf(e)) }
func (p process) CatalogChanged(c *apply.Catalog) { p.reconciler.observe(c) }
func (p process) Members() []uint64               { return p.registry.members() }
func (p process) Yield()                          { runtime.Gosched() }
func (p process) Each(do func(*drive.Group))      { p.groups.each(func(g *Group) { do(g.drive.Group) }) }

func (p process) Rejection() string { return p.rejections.ofIncarnation() }

func (p process) SetIdentity(id transport.Identity) {
	p.transport.SetIdentity(id)
	p.rejections.clear()
}

// driveGroup returns the drive.Group with this ID, or nil if the group is not running.
func (n *Node) driveGroup(id uint64) *drive.Group {
	if g := n.Group(id); g != nil {
		return g.drive.Group
	}
	return nil
}

func eventOf(e drive.Notification) Event {
	return Event{Kind: EventKind(e.Kind), Peer: e.Peer, Term: e.Term, Index: e.Index, Bytes: e.Bytes, Took: e.Took,
		Stood: e.Paused, Detail: e.Detail}
}

// SendPermitMessage sends a peer a message that coordinates blocking snapshots. Messages may be lost.
func (s groupEnvironment) SendPermitMessage(to uint64, note drive.PermitMessage) {
	if err := s.node.control.notify(to, s.id, controlRequest{Op: opPermit, Permit: &note}); err != nil {
		s.log.Debug("failed to send snapshot permit message", "to", to, "error", err)
	}
}
