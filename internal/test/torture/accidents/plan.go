package accidents

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// kind is what happens to machines, or what an operator does meanwhile.
type kind string

const (
	powerCut    kind = "power cut"
	damage      kind = "damage"        // of the disk of a machine that is down
	restore     kind = "restored disk" // rolled back to a copy made a moment before
	rejoin      kind = "rejoin"        // a lost log, and a second accident while the member rejoins
	pause       kind = "pause"
	add         kind = "member add"
	remove      kind = "member remove"
	replace     kind = "member replace"
	createGroup kind = "group create"
	removeGroup kind = "group remove"
	transfer    kind = "transfer"
)

// accident is one of the accidents of a round. All of them overlap in time.
type accident struct {
	kind       kind
	victims    []int           // members, by their index at the beginning of the accidents
	begin, end time.Duration   // since the beginning of the accidents
	returns    []time.Duration // when each victim of a power cut starts again, the first one at end
	damage     damageKind
	where      float64 // where in a file the damage is, from 0 to 1
	lines      int     // of output, after which a command is killed; it is repeated at end
	group      uint64  // of a change of groups or a transfer

	// For a rejoin, whose machine restarts at end:
	setback setback
	stage   stage         // at which the setback happens
	delay   time.Duration // least time from the restart to the setback
	off     time.Duration // how long the setback keeps a machine off
}

func (a *accident) String() string {
	var victims []string
	for _, v := range a.victims {
		victims = append(victims, string(rune('A'+v)))
	}
	what := string(a.kind)
	switch a.kind {
	case damage, rejoin:
		what = string(a.damage)
	case createGroup, removeGroup, transfer:
		what = fmt.Sprintf("%s (group %d)", a.kind, a.group)
	}
	if len(victims) > 0 {
		what += " of " + strings.Join(victims, "")
	}
	if a.kind == rejoin {
		what += fmt.Sprintf(", then %v %s", a.stage, a.setback)
	}
	if a.lines > 0 {
		what += fmt.Sprintf(", killed after %d lines", a.lines)
	}
	return fmt.Sprintf("%.1f-%.1f s %s", a.begin.Seconds(), a.end.Seconds(), what)
}

// away reports whether the accident keeps its victims from answering.
func (a *accident) away() bool {
	return slices.Contains([]kind{powerCut, damage, restore, rejoin, pause}, a.kind)
}

// plan is everything that the seed of a round determines. The exact timing of the processes is not part
// of it.
type plan struct {
	seed      uint64
	size      int    // members at the beginning of the accidents
	replaced  int    // how many of the first members were replaced before
	groups    uint64 // the groups are 1 to this
	entries   int    // applied between two snapshots
	accidents []accident
}

// draw makes the plan of a seed.
func draw(seed uint64) plan {
	random := rand.New(rand.NewPCG(seed, 3))
	p := plan{seed: seed, size: 3, groups: 1 + random.Uint64N(3), entries: 50 + random.IntN(200)}
	d := drawer{random, &p, nil}
	switch random.IntN(6) {
	case 0, 1:
		p.size = 5
		d.fresh = random.Perm(p.size)
	case 2:
		// The remaining initial member is the first victim.
		p.replaced = p.size - 1
		d.fresh = []int{0, 1, 2}
	default:
		d.fresh = random.Perm(p.size)
	}
	switch scene := random.IntN(30); {
	case scene < 8:
		d.blackout()
	case scene < 11:
		d.change()
	case scene >= 20:
		d.rejoin()
	default:
		for range 2 + random.IntN(2) {
			d.accident()
		}
	}
	slices.SortStableFunc(p.accidents, func(a, b accident) int { return int(a.begin - b.begin) })
	return p
}

// drawer draws the accidents of a plan. It prefers machines that were not hit yet, because accidents on
// different machines are worse than several on one.
type drawer struct {
	*rand.Rand
	plan  *plan
	fresh []int
}

// weights say how often a kind is drawn.
var weights = []struct {
	kind  kind
	parts int
}{{powerCut, 7}, {damage, 8}, {restore, 1}, {pause, 2}, {add, 2}, {remove, 1}, {replace, 1},
	{createGroup, 1}, {removeGroup, 1}, {transfer, 1}}

func (d *drawer) kind() kind {
	sum := 0
	for _, w := range weights {
		sum += w.parts
	}
	at := d.IntN(sum)
	for _, w := range weights {
		if at -= w.parts; at < 0 {
			return w.kind
		}
	}
	panic("unreachable")
}

// accident adds an accident that fits the others.
func (d *drawer) accident() {
	for {
		a := accident{kind: d.kind(), where: d.Float64(), begin: d.between(0, 900),
			end: d.between(1200, 2800)}
		if d.fits(a.kind) {
			count := 1
			if d.IntN(3) == 0 {
				count += d.IntN(d.plan.size)
			}
			d.detail(&a, count)
			d.plan.accidents = append(d.plan.accidents, a)
			return
		}
	}
}

func (d *drawer) between(least, most int) time.Duration {
	return time.Duration(least+d.IntN(most-least)) * time.Millisecond
}

// fits reports whether an accident of this kind can be judged together with the others. A node cannot
// tell that its disk was rolled back: only the other members know what it has acknowledged since. So
// they stay up while a disk is restored. And an operator does not make two membership changes at once.
func (d *drawer) fits(k kind) bool {
	for _, a := range d.plan.accidents {
		other := accident{kind: k}
		switch {
		case k == restore && a.away(), a.kind == restore && other.away():
			return false
		case slices.Contains(changes, k) && slices.Contains(changes, a.kind):
			return false
		case k == a.kind && slices.Contains([]kind{createGroup, removeGroup, transfer}, k):
			return false
		}
	}
	return k != removeGroup || d.plan.groups > 1
}

// detail draws the parameters of an accident. Kinds that can hit several machines hit count of them.
func (d *drawer) detail(a *accident, count int) {
	switch a.kind {
	case powerCut, pause:
		a.victims = d.victims(count)
		for i := range a.victims {
			a.returns = append(a.returns, a.end+time.Duration(i)*d.between(0, 300))
		}
	case damage:
		a.victims = d.victims(1)
		a.damage = damages[d.IntN(len(damages))]
	case restore:
		a.victims = d.victims(1)
	case remove:
		a.victims, a.lines = d.victims(1), d.IntN(4)
	case replace:
		a.victims, a.lines = d.victims(min(count, d.plan.size-1)), d.IntN(4+2*int(d.plan.groups))
	case add:
		a.lines = d.IntN(4 + 2*int(d.plan.groups))
	case createGroup:
		a.group = d.plan.groups + 1
	case removeGroup:
		a.group = d.plan.groups
	case transfer:
		a.victims, a.group = []int{d.IntN(d.plan.size)}, 1+d.Uint64N(d.plan.groups)
	}
}

// blackout cuts the power of all machines one after the other, damages one of them, and restarts them in
// a different order. The first to return must go on without the last, or know that they must not.
func (d *drawer) blackout() {
	kinds := []kind{damage, powerCut, powerCut}
	begins, ends := d.Perm(3), d.Perm(3)
	for i, k := range kinds {
		a := accident{kind: k, where: d.Float64()}
		a.begin = time.Duration(begins[i])*350*time.Millisecond + d.between(0, 150)
		a.end = time.Duration([]int{1300, 1500, 2700}[ends[i]])*time.Millisecond + d.between(0, 200)
		d.detail(&a, d.plan.size/2)
		d.plan.accidents = append(d.plan.accidents, a)
	}
}

// change cuts the power of all machines during a membership change. The operator repeats the command
// while they are off or just starting.
func (d *drawer) change() {
	cut := accident{kind: powerCut, begin: d.between(300, 1000), end: d.between(1900, 2800)}
	d.detail(&cut, d.plan.size)
	a := accident{kind: changes[d.IntN(len(changes))], begin: d.between(0, 100), end: cut.end - d.between(100, 900)}
	d.detail(&a, 1)
	a.lines = 1 + d.IntN(7)
	d.plan.accidents = append(d.plan.accidents, a, cut)
}

// rejoin destroys the log of a member, which then suffers a setback while it rejoins. In half of the
// rounds another accident happens meanwhile, one that the cluster must survive.
func (d *drawer) rejoin() {
	a := accident{kind: rejoin, victims: d.victims(1), damage: walLosses[d.IntN(len(walLosses))], where: d.Float64(),
		end: d.between(1, 300), setback: setbacks[d.IntN(len(setbacks))], stage: stage(d.IntN(int(stages))),
		delay: d.between(0, 1000), off: d.between(1, 900)}
	d.plan.accidents = []accident{a}
	for another := d.IntN(2) == 0; another; another = !d.plan.guaranteed() {
		d.plan.accidents = []accident{a}
		d.accident()
		d.plan.accidents[1].postpone(d.between(0, 1200))
	}
}

func (a *accident) postpone(by time.Duration) {
	a.begin, a.end = a.begin+by, a.end+by
	for i := range a.returns {
		a.returns[i] += by
	}
}

// changes are the kinds that change the membership.
var changes = []kind{add, remove, replace}

// victims chooses machines, first those that were not hit yet.
func (d *drawer) victims(count int) []int {
	list := append(slices.Clone(d.fresh), d.Perm(d.plan.size)...)
	var victims []int
	for _, v := range list {
		if len(victims) < count && !slices.Contains(victims, v) {
			victims = append(victims, v)
		}
	}
	d.fresh = slices.DeleteFunc(d.fresh, func(v int) bool { return slices.Contains(victims, v) })
	return victims
}

// guaranteed reports whether the cluster must come back by itself, with everything that it has acknowledged: at
// every moment a majority of the voters have disks that keep what they have synced. A disk that has lost
// something counts as lost until the end, although its node may have mended it long before. While the
// members change either configuration may be in force.
func (p *plan) guaranteed() bool { return p.keepsMajority(func(int) bool { return false }) }

// keepsMajority is like guaranteed, but does not count a victim as lost if whole reports true for it.
func (p *plan) keepsMajority(whole func(victim int) bool) bool {
	voters, lost := map[int]bool{}, map[int]bool{}
	for i := range p.size {
		voters[i] = true
	}
	configurations := []map[int]bool{voters}
	for _, a := range p.accidents {
		switch a.kind {
		case damage, restore, rejoin:
			lost[a.victims[0]] = !whole(a.victims[0])
		case add, remove, replace:
			configurations = append(configurations, p.changed(a))
		}
	}
	for _, c := range configurations {
		kept := 0
		for voter := range c {
			if !lost[voter] {
				kept++
			}
		}
		if kept <= len(c)/2 {
			return false
		}
	}
	return true
}

// changed returns the voters after a membership change; new members are numbered from size on.
func (p *plan) changed(a accident) map[int]bool {
	voters := map[int]bool{}
	for i := range p.size {
		voters[i] = !slices.Contains(a.victims, i)
		if !voters[i] {
			delete(voters, i)
		}
	}
	switch a.kind {
	case add:
		voters[p.size] = true
	case replace:
		for i := range a.victims {
			voters[p.size+i] = true
		}
	}
	return voters
}
