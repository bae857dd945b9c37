package replica_test

import (
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"testing"
	"testing/cryptotest"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/replica"
)

const (
	randomTick  = int64(100 * time.Millisecond)
	randomTicks = 400 // with troubles
)

// trial is one group with its machines, links and clients, in one goroutine. Each event is one step of one
// member, or the delivery of messages on one link; which one is drawn.
type trial struct {
	plan    plan
	rng     *rand.Rand
	now     int64   // ns
	hosts   []*host // by id-1, also those that were switched off
	network network
	checks  checks
	log     *trialLog
	losing  bool // the leader is to fail when the next change of the members is applied
	// healing is set when the troubles are over.
	healing bool
}

// violation is a promise of the core that a trial has seen broken.
type violation struct {
	what string
	at   time.Duration
}

func (v *violation) Error() string { return fmt.Sprintf("after %v: %s", v.at, v.what) }

// violated ends the trial.
func (t *trial) violated(format string, args ...any) {
	panic(&violation{fmt.Sprintf(format, args...), time.Duration(t.now)})
}

// runTrial runs the trial of a seed and returns what it has found, nil when all is well.
func runTrial(test *testing.T, seed uint64, p plan, log *trialLog) (found *violation) {
	cryptotest.SetGlobalRandom(test, seed) // raft draws its election timeouts there
	t := &trial{plan: p, rng: rand.New(rand.NewPCG(seed, 1)), log: log, network: newNetwork(), checks: newChecks()}
	defer func() {
		switch v := recover().(type) {
		case nil:
		case *violation:
			found = v
		default:
			found = &violation{fmt.Sprintf("panic: %v\n%s", v, debug.Stack()), time.Duration(t.now)}
		}
	}()
	first := &pb.ConfState{}
	for id := range p.voters {
		first.Voters = append(first.Voters, uint64(id+1))
	}
	t.checks.newest = replica.Membership{Index: 1, ConfState: first}
	for range p.voters {
		t.addHost(first)
	}
	for range randomTicks {
		t.tick()
	}
	t.heal()
	return nil
}

// tick has as many events as come in a tick, and one tick of each member at a moment that is drawn.
func (t *trial) tick() {
	began := t.now
	for _, h := range t.hosts {
		h.rest()
	}
	for kind, every := range t.plan.troubles {
		if every != 0 && !t.healing && t.rng.IntN(every) == 0 {
			t.strike(trouble(kind))
		}
	}
	for event := range t.plan.events {
		t.now = began + int64(event)*randomTick/int64(t.plan.events)
		t.deliver()
		if h := t.anyHost(); h.awake() {
			h.act()
		}
	}
	t.now = began + randomTick - 1
	for _, h := range t.hosts {
		if h.awake() && !h.ticked {
			h.tick()
		}
	}
	t.now = began + randomTick
}

// anyHost returns a machine that was not switched off for ever.
func (t *trial) anyHost() *host {
	for {
		if h := t.hosts[t.rng.IntN(len(t.hosts))]; !h.off {
			return h
		}
	}
}

// leader returns the leader of the highest term; nil when there is none.
func (t *trial) leader() (leader *host) {
	for _, h := range t.hosts {
		if h.core != nil && h.core.Status().Role == raft.StateLeader &&
			(leader == nil || h.core.Status().Term > leader.core.Status().Term) {
			leader = h
		}
	}
	return leader
}

// heal ends all troubles. The group must then elect a leader that gets a command to every member.
func (t *trial) heal() {
	t.say("the troubles end")
	t.healing = true
	t.network.cut = map[[2]uint64]bool{}
	t.plan.events = max(t.plan.events, 30*len(t.hosts))
	var last *command
	var asked uint64 // the term in which the last command was sent
	for range 40 * t.plan.election {
		t.tick()
		leader := t.leader()
		if leader != nil && leader.core.Status().Term > asked {
			last, asked = t.checks.newCommand(), leader.core.Status().Term
			leader.core.Propose([]replica.Proposal{last})
		}
		if last != nil && t.everyMemberHas(leader, t.checks.applied[last.data]) {
			t.count("healed")
			return
		}
	}
	if t.mayStandStill() {
		t.count("groups without a majority of whole logs")
		return
	}
	for _, h := range t.hosts {
		if h.core != nil {
			t.say("node %d: %+v, applied %+v, removed %v", h.id, h.core.Status(), h.state, h.outside())
		}
	}
	t.violated("the group does not serve again although all its troubles have ended")
}

// mayStandStill reports whether the group has lost something that it cannot do without: a majority of the newest
// configuration, or all members that know of it and have a vote, or had one before it. The others neither ask a learner
// nor hear of it when they elect a leader. Members whose logs are empty do not vote.
func (t *trial) mayStandStill() bool {
	newest := t.checks.newest
	for _, half := range [][]uint64{newest.ConfState.GetVoters(), newest.ConfState.GetVotersOutgoing()} {
		missing := 0
		for _, id := range half {
			if !t.hosts[id-1].whole() {
				missing++
			}
		}
		if len(half) > 0 && 2*missing >= len(half) {
			return true
		}
	}
	known := slices.ContainsFunc(t.hosts, func(h *host) bool {
		return h.whole() && h.disk.commit >= newest.Index && (hasVote(newest.ConfState, h.id) || hasVote(t.checks.before, h.id))
	})
	return !known || t.checks.unseenLoss
}

func hasVote(members *pb.ConfState, id uint64) bool {
	return slices.Contains(members.GetVoters(), id) || slices.Contains(members.GetVotersOutgoing(), id)
}

// whole reports whether the machine is there and has a log.
func (h *host) whole() bool { return !h.off && h.disk.last() != 0 }

func (t *trial) everyMemberHas(leader *host, index uint64) bool {
	if leader == nil || index == 0 {
		return false
	}
	for _, id := range memberIDs(leader.state.members) {
		if h := t.hosts[id-1]; !h.off && (h.core == nil || h.state.index < index) {
			return false
		}
	}
	return true
}

// trialLog is what a trial tells besides its violation. The zero value keeps nothing.
type trialLog struct {
	counts map[string]int // how often things happened; nil = not counted
	shown  int            // how many of the last events are kept
	lines  []string       // these, and perhaps some before them
}

func (t *trial) count(what string) {
	if t.log.counts != nil {
		t.log.counts[what]++
	}
}

func (t *trial) say(format string, args ...any) {
	log := t.log
	if log.shown == 0 {
		return
	}
	if len(log.lines) == 2*log.shown {
		log.lines = slices.Delete(log.lines, 0, log.shown)
	}
	log.lines = append(log.lines, fmt.Sprintf("%9.4f  ", float64(t.now)/1e9)+fmt.Sprintf(format, args...))
}

func (l *trialLog) last() []string { return l.lines[max(0, len(l.lines)-l.shown):] }
