package node

import (
	"cmp"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/raft/drive"
)

// membershipLoop does what a node does about members every half election timeout, or when a peer came: it
// forgets members that left, registers incarnations, tells where members are, and asks whether this
// node was removed. One goroutine runs it until the node closes.
type membershipLoop struct {
	node *Node
	wake chan struct{}
	// waited counts the rounds for which this node leads and members without an incarnation are
	// not connected: the first registration waits for them a while, to be one entry.
	waited int
	// contradictedSince is since when strangers contradict a group that was begun here: see foreigncluster.go.
	contradictedSince map[uint64]time.Time
	// namesakes is what was logged about nodes of another cluster with the same id: see namesake.go.
	namesakes map[uint64]string
}

const (
	registerRounds = 6  // waited for members that are not connected
	askedAtOnce    = 16 // groups that ask in a round
	greetTimeouts  = 2  // election timeouts between two greetings to nodes that have left
)

func newMembershipLoop(n *Node) *membershipLoop {
	return &membershipLoop{node: n, wake: make(chan struct{}, 1),
		contradictedSince: map[uint64]time.Time{}, namesakes: map[uint64]string{}}
}

// kick makes the next round come at once.
func (s *membershipLoop) kick() { signal(s.wake) }

func (s *membershipLoop) run() {
	ticker := time.NewTicker(s.node.drive.ElectionTimeout() / 2)
	defer ticker.Stop()
	s.node.background.Go(s.runGreetings)
	for {
		select {
		case <-ticker.C:
		case <-s.wake:
		case <-s.node.stopping:
			return
		}
		s.node.registry.sweep()
		s.node.removePartials()
		s.node.programs.update()
		s.register()
		s.tellAddresses()
		s.askWhetherRemoved()
		s.checkForeignCluster()
		s.findNamesakes()
	}
}

// runGreetings is beside run because it waits for machines that may be off.
func (s *membershipLoop) runGreetings() {
	ticker := time.NewTicker(greetTimeouts * s.node.drive.ElectionTimeout())
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			s.node.registry.greetRemoved()
		case <-s.node.stopping:
			return
		}
	}
}

// register has the lowest group say which incarnations its members have.
func (s *membershipLoop) register() {
	g := s.node.registry.lowest()
	if g == nil || !g.drive.Leads() {
		s.waited = 0
		return
	}
	d := g.drive.Applier.Membership()
	all, connected := drive.AllIDs(d.State), s.node.connected()
	isDue := func(id uint64) bool { m, _ := d.Member(id); return m.Incarnation == 0 && connected[id] != 0 }
	if len(all) == 1 || !slices.ContainsFunc(all, isDue) {
		return
	}
	// To be connected is not enough. A node whose disk is not mounted yet is connected too, and once it is registered, its real
	// directory is refused for ever.
	replicating := g.replicating()
	r := controlRequest{Ask: askChange, Version: d.Version}
	missing := 0
	for _, id := range all {
		m, _ := d.Member(id)
		switch {
		case m.Incarnation != 0:
		case connected[id] == 0 || !replicating[id]:
			missing++
		default:
			m.ID, m.Incarnation = id, connected[id]
			own := s.node.options.named(id)
			m.Client, m.Admin = cmp.Or(m.Client, own.Client), cmp.Or(m.Admin, own.Admin)
			r.Members = append(r.Members, Member(m))
		}
	}
	if len(r.Members) == 0 || len(d.State.GetVotersOutgoing()) > 0 {
		return
	}
	if missing > 0 && s.waited < registerRounds {
		s.waited++
		return
	}
	r.Steps = []memberStep{{r.Members[0].ID, becomesKnown}}
	if _, err := s.node.control.ask(s.node.ctx, g, s.node.id(), r); err != nil {
		g.log.Debug("incarnations not registered yet", "err", err)
		return
	}
	for _, m := range r.Members {
		g.log.Info("incarnation registered", "member", m.ID, "incarnation", m.Incarnation)
	}
}

// replicating returns the members that take the entries of this leader.
func (g *Group) replicating() map[uint64]bool {
	members := map[uint64]bool{}
	a, _ := g.look(g.node.ctx, nil)
	for _, m := range a.Members {
		members[m.ID] = m.Replicating
	}
	return members
}

// tellAddresses tells peers that do not connect to this node where the members are. They may look for
// it where it was before a change that they have not applied, and apply nothing until they find it:
// when it leads, it hears nothing of what they acknowledge.
func (s *membershipLoop) tellAddresses() {
	g := s.node.registry.lowest()
	if g == nil {
		return
	}
	d := g.drive.Applier.Membership()
	r := controlRequest{Ask: askMoved, Version: d.Version}
	for _, m := range d.Members {
		if m.Address != "" {
			r.Members = append(r.Members, Member{ID: m.ID, Address: m.Address})
		}
	}
	if len(r.Members) == 0 {
		return
	}
	for _, p := range s.node.transport.Stats() {
		if !p.Connected || p.Heard || !drive.IsMember(d.State, p.ID) {
			continue
		}
		if err := s.node.control.send(p.ID, g.id, kindControl, 0, r); err != nil {
			g.log.Debug("peer not told where the members are", "peer", p.ID, "err", err)
		}
	}
}
