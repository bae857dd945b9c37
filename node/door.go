package node

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
	"golang.org/x/sync/errgroup"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/lifeid"
)

// door gives this node a new log when its life has ended, and brings the new life into each group in the place of the
// old one. Package drive decides on the steps (door.go). The node asks the leaders for these steps as Group.Change
// does, so the other members need no special code. One goroutine runs the door until the node closes.
type door struct {
	node  *Node
	rules *drive.Door
	// suspected is since when the cluster seems to have replaced this life with another one; zero if it does not.
	suspected time.Time
	mu        struct {
		sync.Mutex
		seeks map[seek]time.Time // when each was heard last
	}
}

// seek is a peer that dials this address for another life of this member.
type seek struct{ peer, incarnation, life uint64 }

const (
	groupsAtOnce = 16               // groups that knock concurrently
	absentRounds = 10               // rounds between two knocks at a group that does not have this member
	seekTime     = 10 * time.Second // how long a seek counts; peers dial about once a second
)

func newDoor(n *Node) *door {
	d := &door{node: n, rules: drive.NewDoor(n.drive)}
	d.mu.seeks = map[seek]time.Time{}
	return d
}

// PeerSeeks notes that a peer has dialled another life of this member.
func (h handler) PeerSeeks(peer, incarnation, life uint64) {
	d := h.node.door
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.seeks[seek{peer, incarnation, life}] = time.Now()
}

// seeks returns the seeks that were heard after since, and drops expired ones.
func (d *door) seeks(since time.Time) (list []seek) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.mu.seeks, func(_ seek, at time.Time) bool { return time.Since(at) > seekTime })
	for s, at := range d.mu.seeks {
		if at.After(since) {
			list = append(list, s)
		}
	}
	return list
}

func (d *door) run() {
	n := d.node
	for round := 0; round == 0 || n.rest(); round++ {
		if e := n.drive.Ending(); e != nil && e.Next != 0 {
			n.renew(e)
		}
		d.findSuccessor()
		// Peers that dial this address for another replica ID may have replaced this replica in some of the groups.
		partlyReplaced := len(d.seeks(time.Time{})) > 0 && n.drive.InAnyGroup()
		if !partlyReplaced && !lifeid.IsLater(n.id()) && !n.registry.hasOtherLife(n.id()) {
			continue
		}
		var knocks errgroup.Group
		knocks.SetLimit(groupsAtOnce)
		for _, g := range n.Groups() {
			isReplaced := partlyReplaced && g.drive.MayBeReplaced()
			isDue := !g.drive.HasNoPart() || round%absentRounds == 0
			if isDue && (isReplaced || g.drive.Knocks()) {
				knocks.Go(func() error { return d.knock(g) })
			}
		}
		if err := knocks.Wait(); err != nil {
			n.log.Debug("no step made at the door", "err", err)
		}
	}
}

// rest waits for half an election timeout, and reports whether the node is still running.
func (n *Node) rest() bool {
	select {
	case <-time.After(n.drive.ElectionTimeout() / 2):
		return true
	case <-n.stopping:
	case <-n.done:
	}
	return false
}

// knock asks the leader of a group for its state, and then for the next step if there is one.
func (d *door) knock(g *Group) error {
	n, self := d.node, d.node.id()
	leader, err := d.findLeader(g)
	if err != nil {
		return err
	}
	a, err := n.control.ask(n.ctx, g, leader, controlRequest{Ask: askLook, Joining: []uint64{self}})
	if err != nil || !a.Leads {
		return err
	}
	position := func(id uint64) (at memberPosition) {
		if i := slices.IndexFunc(a.Members, func(p memberPosition) bool { return p.ID == id }); i >= 0 {
			at = a.Members[i]
		}
		return at
	}
	steps := d.rules.Next(g.drive.Group, drive.LeaderReport{Members: a.Now.state(), CaughtUp: position(self).isNear(),
		Connected: func(id uint64) bool { return position(id).Connected },
		Dialled:   func(id uint64) bool { return d.isSought(a.Now, id) }})
	if len(steps) == 0 {
		return nil
	}
	r := controlRequest{Ask: askChange, Version: a.Now.Version}
	for _, s := range steps {
		r.Steps = append(r.Steps, stepOf(s))
		if s.GetType() == pb.ConfChangeAddLearnerNode {
			m, _ := a.Now.Member(a.Now.lifeOf(n.options.ID))
			if m.Address == "" { // the leader knows the address only from a handshake
				m = n.options.named(self)
			} else if slices.Contains(a.Unplaced, m.ID) {
				m.Address = "" // each node keeps using the address in its own options
			}
			m.ID, m.Incarnation = self, n.Incarnation()
			r.Members = append(r.Members, m)
		}
	}
	_, err = n.control.ask(n.ctx, g, leader, r)
	return err
}

// findLeader returns the leader of a group. A node that is no member yet does not hear from the leader, and asks a
// random peer.
func (d *door) findLeader(g *Group) (uint64, error) {
	n := d.node
	if leader := g.leader(); leader != 0 {
		return leader, nil
	}
	peers := n.transport.Peers()
	if len(peers) == 0 {
		return 0, ErrNoLeader
	}
	a, err := n.control.askSoon(g.id, peers[rand.IntN(len(peers))], controlRequest{Ask: askLook})
	if err != nil {
		return 0, err
	}
	if !slices.Contains(peers, a.Leader) && a.Now != nil {
		n.dialMembers(a.Now)
	}
	return a.Leader, nil
}

// dialMembers dials the members that the options do not name. Members of earlier releases do not dial this life by
// themselves.
func (n *Node) dialMembers(now *Membership) {
	for _, m := range now.all() {
		if m.Address != "" && n.peer(m.ID).ID == 0 && n.options.named(m.ID).Address == "" {
			n.transport.SetPeer(m.ID, m.Address)
		}
	}
}

// isSought reports whether a member in now dials this address for the given life, or the lowest group already has this
// node's life.
func (d *door) isSought(now *Membership, life uint64) bool {
	n := d.node
	if g := n.registry.lowest(); g != nil && drive.IsMember(g.drive.Applier.Membership().State, n.id()) {
		return true
	}
	return slices.ContainsFunc(d.seeks(time.Time{}), func(s seek) bool {
		return s.life == life && now.has(s.peer) && s.incarnation == n.incarnationOf(s.peer)
	})
}

// findSuccessor fences the log if the cluster keeps dialling this address for another replica of the member, and either no
// group has this replica any more, or it has no leader and a quorum rejects it. This happens when the disk of the newer
// replica is lost and the older disk is back.
func (d *door) findSuccessor() {
	n := d.node
	replaces := func(s seek) bool {
		if n.drive.FollowsAnyLeader() {
			return false
		}
		if slices.Contains(n.refusals.peers(), s.peer) && d.refusedByMajority() {
			return true
		}
		if n.drive.InAnyGroup() {
			return false
		}
		return slices.ContainsFunc(n.Groups(), func(g *Group) bool {
			now, isRemoved := g.toldMembers.Load(), g.drive.NodeRemoved()
			if !isRemoved && g.drive.WaitsToBeAdded() {
				a, ok := g.membersAt(s.peer)
				now, isRemoved = a.Now, ok && !a.Now.has(n.id())
			}
			return isRemoved && now != nil && (now.votes(s.life) || now.learns(s.life)) // a life in Leaving is no successor
		})
	}
	switch {
	case !slices.ContainsFunc(d.seeks(time.Time{}), replaces):
		d.suspected = time.Time{}
	case d.suspected.IsZero():
		d.suspected = time.Now()
	case slices.ContainsFunc(d.seeks(d.suspected.Add(contradictionTimeouts*n.drive.ElectionTimeout())), replaces):
		_ = n.drive.EndLife(n.Groups()[0].id, fmt.Errorf("the cluster has gone on with another data directory of member %d", n.options.ID))
	}
}

// refusedByMajority reports whether so many voters refuse this life that the rest is no majority. A few refusals prove
// nothing: these voters may lag.
func (d *door) refusedByMajority() bool {
	g, refusing := d.node.registry.lowest(), lifeid.Members(d.node.refusals.peers())
	admits := func(id uint64) bool { return !slices.Contains(refusing, lifeid.Member(id)) }
	return g != nil && g.leader() == 0 && !drive.IsMajority(g.drive.Applier.Membership().State, admits)
}
