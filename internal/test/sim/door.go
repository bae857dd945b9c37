package sim

import (
	"errors"
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/drive"
)

// door lets the life of a process rejoin each group in its member's place (node/door.go). Package drive
// decides on the steps.
type door struct {
	rules     *drive.Door
	rounds    int
	renewed   bool             // the life began in this process
	seeks     map[seek]int64   // when each was heard last
	suspected int64            // since when the cluster seems to have replaced this life; 0 = it does not
	heard     map[uint64]int64 // by other life: the last tick at which a leader reported a connection to it
}

// seek is a peer that dials this host and expects another life.
type seek struct{ peer, life uint64 }

// These are as in package node.
const (
	absentRounds          = 10
	seekTime              = 10 * time.Second
	contradictionTimeouts = 2
)

func newDoor(n *drive.Node) door {
	return door{rules: drive.NewDoor(n), seeks: map[seek]int64{}, heard: map[uint64]int64{}}
}

// doorRound renews a life that is over, or asks each group that lacks this life for the next step. The
// next round is scheduled when all groups have answered.
func (p *process) doorRound() {
	if e := p.node.Ending(); e != nil {
		p.renew(e)
		return
	}
	p.findSuccessor()
	open := 1
	done := func() {
		if open--; open == 0 {
			p.doorPause(p.doorRound)
		}
	}
	partlyReplaced := p.hasSeek(-1, func(seek) bool { return true }) && p.node.InAnyGroup()
	for _, g := range p.groups {
		isReplaced := partlyReplaced && g.drive.MayBeReplaced()
		isDue := !g.drive.HasNoPart() || p.door.rounds%absentRounds == 0
		if isDue && (isReplaced || g.drive.Knocks()) {
			open++
			g.findLeader(done)
		}
	}
	p.door.rounds++
	done()
}

// findLeader knocks at the leader. If this replica does not know the leader, it asks a random peer
// first.
func (g *group) findLeader(done func()) {
	p := g.p
	switch leader, peers := g.drive.Leader.Load(), p.Peers(); {
	case leader != 0:
		g.knock(leader, done)
	case len(peers) == 0:
		done()
	default:
		p.ask(peers[g.w.rng.process.IntN(len(peers))], g.id, p.peerTimeout(), (*group).look, func(v *view) {
			if v == nil || v.leader == 0 {
				done()
				return
			}
			g.knock(v.leader, done)
		})
	}
}

// knock fetches a leader's view, and asks it for the next step of rejoining if there is one.
func (g *group) knock(leader uint64, done func()) {
	p, self := g.p, g.p.id
	p.ask(leader, g.id, p.leaderTimeout(), (*group).look, func(v *view) {
		if v == nil || !v.leads {
			done()
			return
		}
		steps := p.door.rules.Next(g.drive.Group, drive.LeaderReport{Members: v.now.State, CaughtUp: slices.Contains(v.near, self),
			Connected: func(id uint64) bool { return slices.Contains(v.connected, id) },
			Dialled:   func(id uint64) bool { return p.isSought(v.now.State, id) }})
		g.checkKnock(v, steps)
		if len(steps) == 0 {
			done()
			return
		}
		var members []apply.Member
		if steps[0].GetType() == pb.ConfChangeAddLearnerNode {
			members = append(members, apply.Member{ID: self, Incarnation: p.incarnation})
		}
		p.ask(leader, g.id, p.leaderTimeout(), func(at *group, answer func(*view)) {
			c := g.w.newChange(g.w.oracle.group(g.id), steps, v.now.Version, members...)
			c.knocker, c.answer = self, func() { answer(nil) }
			c.submit(at)
			p.h.reach(askedFor(steps), g.id)
		}, func(*view) { done() })
	})
}

// hasSeek reports whether a matching seek was heard after since, and within seekTime.
func (p *process) hasSeek(since int64, fits func(seek) bool) bool {
	for s, at := range p.door.seeks {
		if at > since && p.w.now-at <= int64(seekTime) && fits(s) {
			return true
		}
	}
	return false
}

// isSought reports whether one of the members dials this host for that life, or the lowest group has
// already added this process's life.
func (p *process) isSought(members *pb.ConfState, life uint64) bool {
	if g := p.registry.lowest; g != nil && drive.IsMember(g.membership.State, p.id) {
		return true
	}
	return p.hasSeek(-1, func(s seek) bool { return s.life == life && drive.IsMember(members, s.peer) && p.isConnected(s.peer) })
}

var errSuccessor = errors.New("sim: the cluster has gone on with another directory")

// findSuccessor ends this life when the cluster has replaced it with another one and keeps dialling this
// host for that one.
func (p *process) findSuccessor() {
	replaces := func(s seek) bool {
		if p.node.FollowsAnyLeader() {
			return false
		}
		if g := p.registry.lowest; g != nil && g.drive.Leader.Load() == 0 && p.registry.refusals[s.peer] != admitted {
			return true
		}
		if p.node.InAnyGroup() {
			return false
		}
		return slices.ContainsFunc(p.groups, func(g *group) bool {
			now, isOut := g.told, g.drive.NodeRemoved()
			if q := p.w.running(s.peer); !isOut && g.drive.WaitsToBeAdded() && q != nil && p.isConnected(s.peer) {
				now = q.group(g.id).membership
				isOut = now != nil && !drive.IsMember(now.State, p.id)
			}
			return isOut && now != nil && partOf(now.State, s.life) != outside
		})
	}
	switch d := &p.door; {
	case !p.hasSeek(-1, replaces):
		d.suspected = 0
	case d.suspected == 0:
		d.suspected = p.w.now
	case p.hasSeek(d.suspected+int64(contradictionTimeouts*p.w.plan.config.electionTime()), replaces):
		p.checkEnds(errSuccessor)
		p.h.weaken()
		p.w.stats.reached.add(endedBySuccessor, true)
		_ = p.node.EndLife(1, errSuccessor)
	}
}
