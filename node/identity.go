package node

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/raft/drive"
)

// The id of a first life is the member's number, which an empty directory has too. So a life also has an incarnation: the number
// drawn when its log was made. The lowest group's leader registers in the membership which incarnation each member has, and
// AdmitPeer refuses a node that comes with another one: that node goes on as a later life. A voter that was added is registered in
// the entry that gives it its vote. One of the first members is registered as soon as it takes entries; until then, what cannot be
// known here is left to the newcomer's questions (package drive, founding.go).

// refusals are the peers that do not take this node, and why.
type refusals struct {
	mu struct {
		sync.Mutex
		texts map[uint64]refusal // of those that know this node with another directory
		gone  map[uint64]string  // of those that have seen this node leave
	}
}

// refusal is why a peer that knows this node with another directory does not take it.
type refusal struct {
	text  string
	dials bool // the peer dials this node, so this is the machine that it means: see namesake.go
}

// PeerRefused is called by the transport at every attempt to connect.
func (h handler) PeerRefused(peer uint64, removed bool, text string) {
	n := h.node
	if removed {
		n.refusals.addRemoved(peer, text)
		n.groups.each(func(g *Group) { g.drive.HearRefusal(peer, text) })
		return
	}
	if r := n.refusalBy(peer, text); n.refusals.add(peer, r) {
		n.log.Error("this node is refused", "by", peer, "reason", r.text)
		n.emit(Event{Kind: PeerRefused, Peer: peer, Detail: "this node is refused: " + r.text})
	}
}

// AdmitPeer judges a peer before anything is exchanged with it.
func (h handler) AdmitPeer(peer, incarnation uint64, _ string) error {
	return h.node.registry.admit(peer, incarnation)
}

func (r *refusals) add(peer uint64, why refusal) (news bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.texts == nil {
		r.mu.texts = map[uint64]refusal{}
	}
	news = !slices.Contains(slices.Collect(maps.Values(r.mu.texts)), why)
	r.mu.texts[peer] = why
	return news
}

func (r *refusals) addRemoved(peer uint64, text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.gone == nil {
		r.mu.gone = map[uint64]string{}
	}
	r.mu.gone[peer] = text
}

// saysRemoved reports whether a peer refuses this node because it has seen it leave.
func (r *refusals) saysRemoved(peer uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.gone[peer] != ""
}

// peers returns those that refuse this node, for whatever reason.
func (r *refusals) peers() []uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.AppendSeq(slices.Collect(maps.Keys(r.mu.gone)), maps.Keys(r.mu.texts))
}

// clear forgets what was said of the life before.
func (r *refusals) clear() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.texts, r.mu.gone = nil, nil
}

// lifted notes that a peer has taken this node after all.
func (r *refusals) lifted(peer uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.mu.texts, peer)
	delete(r.mu.gone, peer)
}

// byStranger returns the reason of a refusal by a node that is a stranger, "" when there is none.
func (r *refusals) byStranger(isStranger func(id uint64) bool) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	for peer, why := range r.mu.texts {
		if isStranger(peer) {
			return why.text
		}
	}
	for peer, text := range r.mu.gone {
		if isStranger(peer) {
			return text
		}
	}
	return ""
}

// best returns one of the refusals, if possible that of a peer that dials this node. Its text is "" when there is none.
func (r *refusals) best() (why refusal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, why = range r.mu.texts {
		if why.dials {
			break
		}
	}
	return why
}

// apart says, after a semicolon, why this node may have no leader while others have one, "" when it knows of no reason.
func (n *Node) apart() string {
	if ids := n.registry.refusing(); len(ids) > 0 {
		return fmt.Sprintf("; this node refuses others (%s), whose data directories are not those that it knows: if they were restored "+
			"again, stop all nodes, put their directories aside, and restore each with the same, new --attempt", listed(ids))
	}
	return n.lives.besides(*n.generation.Load())
}

// membershipLoop does what a node does about members every half election timeout, or when a peer came: it
// forgets members that left, registers incarnations, tells where members are, and asks whether this
// node was removed. One goroutine runs it until the node closes.
type membershipLoop struct {
	node *Node
	wake chan struct{}
	// waited counts the rounds for which this node leads and members without an incarnation are
	// not connected: the first registration waits for them a while, to be one entry.
	waited int
	// contradictedSince is since when strangers contradict a group that was begun here: see found.go.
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

// askWhetherRemoved asks on behalf of groups that have had no leader for long. A node may miss the
// entry that removes it, because the others send it nothing any more.
func (s *membershipLoop) askWhetherRemoved() {
	left := askedAtOnce
	s.node.groups.each(func(g *Group) {
		others := g.drive.MissesLeader(left > 0)
		if len(others) == 0 {
			return
		}
		left--
		to := others[rand.IntN(len(others))]
		if a, ok := g.membersAt(to); ok {
			g.hearMembers(to, a.Now)
		}
	})
}

// hearMembers takes a peer's word of what the members are: it counts when it is newer than what this node has
// applied, because the peer tells what is committed. A node that has applied its own removal takes a member's word
// that it has done so too.
func (g *Group) hearMembers(from uint64, now *Membership) {
	self := g.node.id()
	if now == nil || !g.drive.HearMembers(from, now.Version, now.has(self)) {
		return
	}
	g.log.Info("a peer tells that this node is no member", "from", from)
	g.learnRemoval(fmt.Sprintf("node %d is no member any more: %s", g.node.options.ID, now), now)
}
