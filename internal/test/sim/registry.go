package sim

import (
	"maps"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/replicaid"
)

// registry says which peers a process dials and which it refuses (node/registry.go, node/identity.go). A
// node that is dialled learns of the caller and dials back, so any two processes are connected unless
// one of them refuses the other.
type registry struct {
	lowest       *group   // the lowest group that knows its members; nil = none does
	lives        []uint64 // in all groups, in order
	incarnations []uint64 // by member: what the lowest group has registered of its first life
	replaced     []bool   // by member: the groups have a later life of it, and not the first one
	removed      []uint64 // lives that have left all groups

	refusals    map[uint64]refusal // why peers refuse this process, by peer
	registering bool               // a change that registers incarnations is under way
}

// refusal is why a process refuses another one.
type refusal int

const (
	admitted  refusal = iota
	otherDisk         // it is a first life with another incarnation, or one that was replaced
	wasRemoved
)

func newRegistry(hosts int) registry {
	return registry{incarnations: make([]uint64, hosts+1), replaced: make([]bool, hosts+1), refusals: map[uint64]refusal{}}
}

// register follows the memberships of all groups.
func (p *process) register() {
	r := &p.registry
	r.lowest, r.lives = nil, nil
	for _, g := range slices.Backward(p.groups) {
		if g.membership != nil {
			r.lowest, r.lives = g, union(r.lives, drive.AllIDs(g.membership.State))
		}
	}
	clear(r.replaced)
	for _, id := range r.lives {
		member := replicaid.Member(id)
		r.replaced[member] = !slices.Contains(r.lives, member)
	}
	for _, h := range p.w.hosts {
		r.incarnations[h.id] = 0
		for _, g := range p.groups {
			if g.membership != nil && r.incarnations[h.id] == 0 {
				m, _ := g.membership.Member(h.id)
				r.incarnations[h.id] = m.Incarnation
			}
		}
	}
	r.removed = slices.DeleteFunc(r.removed, func(id uint64) bool { return slices.Contains(r.lives, id) })
}

// judge is the answer of this process to the hello of another one.
func (p *process) judge(q *process) refusal {
	r := &p.registry
	if q.id == q.h.id {
		if known := r.incarnations[q.id]; known != 0 && known != q.incarnation || r.replaced[q.id] {
			return otherDisk
		}
	}
	if slices.Contains(r.removed, q.id) {
		return wasRemoved
	}
	return admitted
}

// talksTo reports whether neither of two processes refuses the other.
func (p *process) talksTo(q *process) bool { return p.judge(q) == admitted && q.judge(p) == admitted }

// canDial reports whether the network lets a handshake with a host pass.
func (p *process) canDial(h *host) bool {
	return p.w.net.cut[p.h.id][h.id]+p.w.net.cut[h.id][p.h.id] == 0
}

// isConnected reports whether the process has a connection to a life.
func (p *process) isConnected(life uint64) bool {
	q := p.w.running(life)
	return q == p || q != nil && p.talksTo(q) && p.canDial(q.h)
}

// dial models the handshakes that fail: this process learns that it is refused, and a peer learns that
// this process expects another life of its member at that address.
func (p *process) dial() {
	for _, h := range p.w.hosts {
		q := h.proc
		if q == nil || q == p || !p.canDial(h) || h.pausedUntil > p.w.now {
			continue
		}
		if why := q.judge(p); why != admitted {
			p.refusedBy(q.id, why)
			continue
		}
		delete(p.registry.refusals, q.id)
		for _, life := range p.registry.lives {
			if life != q.id && replicaid.Same(life, q.id) {
				q.door.seeks[seek{p.id, life}] = p.w.now
			}
		}
	}
}

// refusedBy handles a peer's refusal of this process.
func (p *process) refusedBy(peer uint64, why refusal) {
	if p.registry.refusals[peer] != why {
		p.h.note("refused", peer, uint64(why))
		p.w.stats.reached.add(refusedFirstLife, why == otherDisk)
	}
	p.registry.refusals[peer] = why
	if why == wasRemoved {
		for _, g := range p.groups {
			g.drive.HearRefusal(peer, "refused")
		}
	}
}

// Refusal says whether a peer refuses this process because of its directory. dials is always true,
// because no host has a wrong address.
func (p *process) Refusal() (why string, dials bool) {
	if len(p.registry.refusals) > 0 && slices.Contains(slices.Collect(maps.Values(p.registry.refusals)), otherDisk) {
		return "the cluster knows another directory", true
	}
	return "", false
}

// registerIncarnations has the leader of the lowest group register the incarnations of the members that
// run it. In some runs this never happens.
func (p *process) registerIncarnations() {
	r := &p.registry
	g := r.lowest
	if !p.w.plan.config.registers || g == nil || !g.leads() || r.registering {
		return
	}
	d := g.drive.Applier.Membership()
	all := drive.AllIDs(d.State)
	var members []apply.Member
	for _, id := range all {
		if m, _ := d.Member(id); m.Incarnation == 0 && p.isConnected(id) && p.w.running(id).group(g.id).hasStarted() {
			m.ID, m.Incarnation = id, p.w.running(id).incarnation
			members = append(members, m)
		}
	}
	if len(members) == 0 || len(all) == 1 || isHalfDone(d.State) {
		return
	}
	c := p.w.newChange(p.w.oracle.group(g.id), []*pb.ConfChangeSingle{single(pb.ConfChangeUpdateNode, members[0].ID)}, d.Version,
		members...)
	r.registering, c.answer = true, func() { r.registering = false }
	c.submit(g)
}

// hasStarted reports whether the group runs with this life among its members.
func (g *group) hasStarted() bool {
	return g.membership != nil && drive.IsMember(g.membership.State, g.p.id)
}
