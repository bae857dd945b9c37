package sim

import (
	"errors"
	"math/rand/v2"
	"time"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// op is one operation of a client.
type op struct {
	id, group, host uint64
	key             byte
	read, stale     bool
	fresh           replica.Freshness // of a read that is not stale
	watching        bool              // a watcher's
	payload         []byte
	system          bool // opens a session
	session         *session
	inSession       inSession
	tries, awaits   int // how often the command was sent, and which try the client waits for
	began, endedAt  int64
	floor           uint64 // the highest index that any client had been told when it began
	atLeast         uint64 // index that a stale read must reflect
	ended           bool
	outcome         drive.Outcome
	result          drive.Result
	err             error
	deadline        time.Duration // of each try
	call            *call
	process         *process

	// The command's index in the committed log, and the reference machine's answer; 0 = not committed.
	index     uint64
	reference []byte
}

// client sends one operation after another. It mostly stays with one node while that node answers.
type client struct {
	w        *world
	id       int
	host     uint64
	sessions []*session // of each group; nil when the client uses none
	stopped  bool
}

// readAge is the MaxAge of the reads that accept a stale answer.
const readAge = 700 * time.Millisecond

// session is what a client knows of its session of a group.
type session struct {
	id    uint64 // 0 = to be opened
	acked uint64
}

func (c *client) next() {
	if c.stopped {
		return
	}
	lull := c.w.pause()
	if lull > 0 && !c.w.healed && !c.w.readsContinue {
		c.w.after(lull, c.next)
		return
	}
	r, conf := c.w.rng.client, &c.w.plan.config
	if c.host == 0 || r.IntN(20) == 0 {
		c.host = c.w.someHost(r)
	}
	read := r.IntN(100) < conf.readPercent || lull > 0
	group := choose(r, c.w.clientGroups()...).id
	one := c.w.oracle.newOp(c.host, group, read, read && r.IntN(8) == 0)
	if c.sessions != nil && !read {
		one.join(c.sessions[group-1], r.Uint64N(3))
	}
	one.deadline = conf.deadlineMin + time.Duration(r.Int64N(int64(conf.deadlineSpread)))
	c.w.oracle.send(one, c.ended)
}

// clientGroups returns the groups that clients use.
func (w *world) clientGroups() []*groupOracle {
	if w.isSharded() {
		return w.shards()
	}
	return w.oracle.groups
}

// someHost draws a host, usually a member of some group.
func (w *world) someHost(r *rand.Rand) uint64 {
	if w.plan.config.spares > 0 && !w.isSharded() && r.IntN(10) > 0 {
		members := drive.AllIDs(w.oracle.groups[r.IntN(len(w.oracle.groups))].now().state)
		return replicaid.Member(members[r.IntN(len(members))])
	}
	return w.hosts[r.IntN(len(w.hosts))].id
}

// join makes an operation part of a session, or turns it into the opening of one. The acknowledged
// sequence trails by lag.
func (one *op) join(s *session, lag uint64) {
	one.session = s
	if s.id == 0 {
		one.system, one.payload = true, apply.OpenSession()
		if lag == 0 { // a third of them
			one.payload = apply.OpenExtraSession()
		}
		return
	}
	one.inSession = inSession{session: s.id, sequence: s.acked + 1, acked: s.acked - min(lag, s.acked)}
}

func (c *client) ended(o *op) {
	if o.err != nil {
		c.host = 0
	}
	pause := c.w.rng.client.Int64N(int64(2*c.w.plan.config.think) + 1)
	if o.err != nil || c.w.healed {
		// After healing, clients slow down to leave room for the operations that the liveness checks
		// wait for. Here a call that finds no room is refused, whereas node's Propose and Read would
		// queue it.
		pause += int64(100 * time.Millisecond)
	}
	c.w.after(time.Duration(pause), c.next)
}

// begin starts an operation on a host; then is called at its end.
func (o *oracle) begin(host, group uint64, read, stale bool, deadline time.Duration,
	then func(*op)) {
	one := o.newOp(host, group, read, stale)
	one.deadline = deadline
	o.send(one, then)
}

// watcher does lease reads on its own host, more often than clients do, because a wrong lease shows only
// during the moment in which two nodes both believe that they lead.
type watcher struct {
	w    *world
	host uint64
	n    int
}

func (r *watcher) next() {
	if r.w.healed {
		return
	}
	r.n++
	conf := &r.w.plan.config
	groups := r.w.clientGroups()
	one := r.w.oracle.newOp(r.host, groups[r.n%len(groups)].id, true, false)
	one.fresh, one.watching = replica.Freshness{Leased: true}, true
	one.deadline = 2 * conf.tick
	r.w.oracle.send(one, func(*op) {})
	r.w.after(conf.tick/2, r.next)
}

func (o *oracle) newOp(host, group uint64, read, stale bool) *op {
	r, conf := o.w.rng.client, &o.w.plan.config
	one := &op{id: uint64(len(o.ops) + 1), group: group, host: host, read: read, stale: stale,
		key: byte(r.IntN(conf.keys)), began: o.w.now, floor: o.group(group).floor}
	o.ops = append(o.ops, one)
	o.open = append(o.open, one)
	if read {
		one.payload = []byte{one.key}
		if stale && one.id%2 == 0 {
			one.atLeast = one.floor
		}
		if conf.leases {
			// Not drawn, so that a seed has the same plan with leases and without.
			one.fresh = []replica.Freshness{{}, {Leased: true}, {Leased: true},
				{MaxAge: readAge}}[one.id%4]
		}
	} else {
		value := make([]byte, r.IntN(conf.valueBytes+1))
		for i := range value {
			value[i] = byte('a' + r.IntN(26))
		}
		one.payload = encodeCommand(one.id, byte(r.IntN(kindCount)), one.key, value)
	}
	return one
}

// send gives an operation to its host.
func (o *oracle) send(one *op, then func(*op)) {
	o.w.trace.note("call", one.host, one.group, one.id, uint64(one.key), boolWord(one.read))
	one.tries++
	try := one.tries
	one.awaits = try
	done := func(result drive.Result, err error) {
		if one.isAt(try) {
			o.end(one, result, err, then)
		}
	}
	p := o.w.host(one.host).proc
	if p == nil {
		o.w.after(time.Millisecond, func() { done(drive.Result{}, drive.ErrClosed) })
		return
	}
	one.process = p
	c := &call{g: p.clientGroup(one.group), done: done}
	c.Group, c.Payload, c.System, c.Waiter = c.g.drive.Group, one.payload, one.system, c
	c.Level = drive.Level{Freshness: one.fresh, Local: one.stale, Index: one.atLeast}
	if one.stale {
		c.Level.Freshness = replica.Freshness{}
	}
	c.Retry = o.w.rng.client.IntN(2) == 0
	if s := one.inSession; s.session != 0 && !o.w.is(ignoreSessions) {
		c.Session, c.Retry = &drive.SessionCall{ID: s.session, Sequence: s.sequence, Acked: s.acked}, true
	}
	one.call = c
	p.after(o.w.between(0, 200*time.Microsecond), func() {
		if one.isAt(try) {
			c.g.submit(c, one.read)
		}
	})
	o.w.after(one.deadline, func() {
		if one.isAt(try) {
			o.expire(one, then)
		}
	})
}

// isAt reports whether the client still waits for this try.
func (one *op) isAt(try int) bool { return !one.ended && one.awaits == try }

// errDeadline is why a client waits no longer.
var errDeadline = errors.New("deadline")

// expire ends a try whose deadline has passed. If the node is paused and does not answer at all, the
// outcome is unknown.
func (o *oracle) expire(one *op, then func(*op)) {
	if o.w.host(one.host).pausedUntil > o.w.now {
		call := one.call
		one.process.after(0, func() { _ = call.Abandon(errDeadline) })
		o.end(one, drive.Result{}, drive.UnknownOutcome("no answer"), then)
		return
	}
	err := one.call.Abandon(errDeadline)
	if o.w.is(unknownAsNotApplied) {
		err = drive.ErrNoLeader
	}
	o.end(one, drive.Result{}, err, then)
}

// end completes an operation for its client; later answers are ignored.
func (o *oracle) end(one *op, result drive.Result, err error, then func(*op)) {
	if err != nil && one.inSession.session != 0 {
		if o.retry(one, err, then) {
			return
		}
		err = one.inSession.finalError(err)
	}
	one.settle(result, err)
	one.ended, one.endedAt, one.result, one.err = true, o.w.now, result, err
	one.outcome = outcomeOf(err)
	for i := range o.open {
		if o.open[i] == one {
			o.open = append(o.open[:i], o.open[i+1:]...)
			break
		}
	}
	o.w.trace.note("answer", one.host, one.group, one.id, uint64(one.outcome), result.Index)
	if err != nil {
		o.w.trace.say("op %d: %v", one.id, err)
	}
	o.w.stats.outcomes[one.outcome]++
	o.checkAnswer(one)
	one.call, one.process = nil, nil
	then(one)
}

// triesMax is how often a client sends a command of a session before it gives the session up.
const triesMax = 30

// retry resends a command of a session to a random node, and reports whether it did.
func (o *oracle) retry(one *op, err error, then func(*op)) bool {
	if outcomeOf(err) == drive.Unknown {
		one.inSession.uncertain = true
	}
	if errors.Is(err, apply.ErrSessionExpired) || one.tries == triesMax {
		return false
	}
	one.awaits, one.call, one.process = 0, nil, nil
	o.w.stats.repeats++
	pause := time.Duration(o.w.rng.client.Int64N(int64(200 * time.Millisecond)))
	o.w.after(pause, func() {
		one.host = o.w.someHost(o.w.rng.client)
		o.send(one, then)
	})
	return true
}

// settle notes the end of an operation in its session.
func (one *op) settle(result drive.Result, err error) {
	s := one.session
	switch {
	case s == nil:
	case one.system && err == nil:
		id, err := apply.ParseSession(result.Answer)
		if err != nil {
			panic(err)
		}
		*s = session{id: id}
	case one.system:
	case err == nil:
		s.acked = one.inSession.sequence
	default:
		*s = session{} // given up: another one is opened
	}
}

// processDied ends the operations that were open on a process, with an unknown outcome.
func (o *oracle) processDied(p *process) {
	for _, one := range append([]*op(nil), o.open...) {
		if one.process == p {
			one.call.done(drive.Result{}, drive.UnknownOutcome("the node died"))
		}
	}
}

// lull makes the clients pause for a while, so that groups quiesce. Or they only read, so that a
// partitioned node misses no entry and can be elected.
func (w *world) lull() {
	if !w.plan.config.quiesces && !w.plan.config.leases || w.healed {
		return
	}
	w.readsContinue = !w.plan.config.quiesces || w.plan.config.leases && w.rng.client.IntN(2) == 0
	timeout := w.plan.config.electionTime()
	w.quietUntil = w.now + int64(w.between(2*timeout, 6*timeout))
	w.after(w.between(4*timeout, 12*timeout), w.lull)
}

// pause is how long a client waits for the end of a lull.
func (w *world) pause() time.Duration {
	if w.quietUntil <= w.now {
		return 0
	}
	return time.Duration(w.quietUntil-w.now) + w.between(0, 200*time.Millisecond)
}

// outcomeOf is node.OutcomeOf.
func outcomeOf(err error) drive.Outcome {
	fate, _ := drive.Classify(err)
	return fate.Outcome
}
