package sim

import (
	"fmt"
	"io"
	"runtime/debug"
	"strconv"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
)

// world is the state of one simulation run.
type world struct {
	*clock
	trace         trace
	plan          plan
	mutant        mutant
	rng           sources
	hosts         []*host // by id, from 1
	net           *network
	oracle        *oracle
	clients       []*client
	changes       []*change              // by id, from 1
	quietUntil    int64                  // clients pause until this time
	readsContinue bool                   // during that pause they still read
	healed        bool                   // the faults are over
	wrongRate     bool                   // a clock has run at a wrong rate
	outvoted      bool                   // at some time most members had clocks that may jump
	remount       func()                 // remounts the directories of a majority; nil unless they are unmounted
	logs          map[logName]*directory // logs that have stored Raft state
	other         *world                 // a second cluster at the same addresses, on the same clock; nil = none
	stats         stats
	found         *violation

	usesChanger bool // most membership changes run a membership.Changer instead of injecting single steps
}

type stats struct {
	faults            [faultKinds]int
	outcomes          [3]int
	repeats           int // client retries of session commands
	corruptLogs       int
	repaired          int
	changes           int // membership changes applied on the node that received the request
	quiesces          int
	forwardedReads    int    // read frames forwarded to a leader while their node wrote a snapshot
	transfers         int    // successful leadership transfers
	blockingSnapshots int    // slow snapshots that paused the apply stage
	unpermitted       int    // blocking snapshots without a permit
	checkedOps        int    // operations checked by porcupine
	reopened          int    // on-disk states found by a starting group
	refetched         int    // snapshots fetched by groups that needed one to start
	rollbacks         int    // disks rolled back to an older copy
	aheadOfLeader     int    // nodes that stopped a group because a rolled-back quorum lacked its entries
	caughtUp          int    // groups that regained all acknowledged entries after a rollback
	rejected          [2]int // entries and snapshots of the next release that the current one rejected
	reached           reached
}

// result is the outcome of a run.
type result struct {
	hash      uint64
	now       time.Duration
	events    uint64
	stats     stats
	elections int
	committed int
	violation *violation
}

// violation describes a violated invariant.
type violation struct {
	invariant, detail string
	at                time.Duration
	stack             string // set for a panic
}

func (v *violation) Error() string {
	return fmt.Sprintf("%s violated at %v: %s%s", v.invariant, v.at, v.detail, v.stack)
}

// violated ends the run. Production code recovers from panics of a group, so the first violation is kept.
func (w *world) violated(invariant, format string, args ...any) {
	if w.found == nil {
		w.found = &violation{invariant: invariant, detail: fmt.Sprintf(format, args...), at: time.Duration(w.now)}
	}
	panic(w.found)
}

// host returns the host of a member, or of any of its replicas.
func (w *world) host(id uint64) *host { return w.hosts[replicaid.Member(id)-1] }

// running returns the process with this replica ID, or nil.
func (w *world) running(id uint64) *process {
	if p := w.host(id).proc; p != nil && p.id == id {
		return p
	}
	return nil
}

// simulate runs a plan from its seed; out, if not nil, gets a readable trace.
func simulate(t *testing.T, seed uint64, p plan, m mutant, out io.Writer) (r result) {
	cryptotest.SetGlobalRandom(t, seed) // the source of raft's random election timeouts
	w := &world{clock: &clock{}, plan: p, mutant: m, rng: newSources(seed)}
	w.trace = trace{clock: w.clock, out: out}
	defer func() {
		if v := recover(); v != nil {
			known, ok := v.(*violation)
			if !ok {
				known = &violation{invariant: "no panic", detail: fmt.Sprint(v), at: time.Duration(w.now),
					stack: "\n" + string(debug.Stack())}
			}
			r.violation = known
			w.trace.say("%v", known)
		}
		for _, h := range w.hosts {
			if p := h.proc; p != nil {
				p.dead = true
				p.stopCoroutines()
			}
		}
		r.hash, r.now, r.events, r.stats = w.trace.hash, time.Duration(w.now), w.events, w.stats
		r.elections = w.oracle.elections
		for _, g := range w.oracle.groups {
			r.committed += len(g.committed)
		}
	}()
	w.run()
	if p.epilogue != nil {
		p.epilogue(w)
	}
	return r
}

// run creates a cluster, and runs the fault phase and then the liveness phase.
func (w *world) run() {
	c := &w.plan.config
	w.oracle, w.logs = newOracle(w, c.groups), map[logName]*directory{}
	for id := range c.replicas + c.spares {
		w.hosts = append(w.hosts, newHost(w, uint64(id+1)))
	}
	w.net = newNetwork(w, len(w.hosts))
	w.drawReleases()
	w.usesChanger = w.rng.changer.IntN(2) == 0
	if w.isSharded() {
		w.continueResizes()
		w.safety()
		w.shardLiveness()
	} else {
		w.safety()
		w.liveness()
	}
	w.oracle.checkHistory()
}

// safety runs the fault phase.
func (w *world) safety() {
	for _, h := range w.hosts {
		h.setClock(1, time.Duration(w.rng.process.Int64N(int64(time.Second))))
		if h.isFirst() {
			h.start(w.between(0, 50*time.Millisecond))
		} else if w.rng.process.IntN(2) == 0 {
			h.start(w.between(0, w.plan.length)) // waits to be added
		}
	}
	for i := range w.plan.config.clients {
		c := &client{w: w, id: i}
		for range w.plan.config.groups * (i % 2) { // every other client has sessions
			c.sessions = append(c.sessions, &session{})
		}
		w.clients = append(w.clients, c)
		w.after(w.between(0, time.Second), c.next)
	}
	if w.plan.config.leases {
		for _, h := range w.hosts {
			w.after(time.Second, (&watcher{w: w, host: h.id}).next)
		}
	}
	w.after(w.between(0, 5*time.Second), w.lull)
	for _, f := range w.plan.faults {
		w.after(f.at, func() {
			if !w.healed {
				w.inject(f)
			}
		})
	}
	w.runUntil(w.now + int64(w.plan.length))
}

func (w *world) runUntil(deadline int64) {
	for w.step(deadline) {
		if w.found != nil {
			panic(w.found)
		}
	}
}

func idString(id uint64) string { return strconv.FormatUint(id, 10) }
