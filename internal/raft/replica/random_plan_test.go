package replica_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// plan is everything about a trial that its seed draws once.
type plan struct {
	voters              int // first members
	election, heartbeat int // ticks
	entryBytes          int
	inflightBytes       uint64
	appendsAhead        int
	snapshotEntries     int  // between two snapshots of a member
	events              int  // in a tick, for all members together
	clients             int  // percentage of the events that are commands or reads
	busy                bool // see Replica.Busy
	// troubles says how often each trouble comes: once in so many ticks on the average, 0 = never.
	troubles [troubleKinds]int
}

// trouble is something that happens to a group, or that an operator asks of it.
type trouble int

const (
	powerCut     trouble = iota // a member loses what is not synced, and starts again
	slowDisk                    // a disk takes nothing for a while
	suspension                  // a machine stands still for a while
	partition                   // some links are cut until the next partition
	lostMessages                // those on one link are lost
	longTransfer                // a link carries no entries or snapshots for a while
	unseenLoss                  // a member loses the end of its log, and does not know it
	memberChange
	transfer
	campaign   // a member stands for election at once
	lostMember // the leader fails for ever after the next change of members, if the group can do without it
	troubleKinds
)

var troubleNames = [troubleKinds]string{"power cuts", "slow disks", "suspensions", "partitions", "lost messages",
	"long transfers", "unseen losses", "changes of members", "transfers", "campaigns",
	"lost members"}

// together are troubles that do harm when they meet, which they seldom do when all are drawn one by one.
var together = [][]trouble{
	{slowDisk, partition, transfer}, // several elections while an append is under way
	{partition, transfer},           // leaders that do not hear of the next one
	{partition, suspension},         // leaders that do not notice how much time has passed
	{powerCut, memberChange},        // removals that are told, and forgotten
	{memberChange, longTransfer},    // new members that stay empty
	{partition, powerCut, unseenLoss},
	{memberChange, lostMember}, // changes that the lost one alone knew to be committed
}

// drawPlan makes a few troubles frequent and leaves the others out. With a bit of everything, trials would be much
// alike, and what takes many troubles of one kind would never happen. Without a wish for some they are drawn.
func drawPlan(rng *rand.Rand, wish []trouble) plan {
	p := plan{
		voters:          pick(rng, 1, 2, 3, 3, 4, 5, 5, 5, 5),
		election:        pick(rng, 6, 10),
		heartbeat:       pick(rng, 1, 1, 2),
		entryBytes:      pick(rng, 1, 16, 64),
		inflightBytes:   pick[uint64](rng, 64, 256, 1<<12, 1<<20),
		appendsAhead:    pick(rng, 1, 2, 4),
		snapshotEntries: pick(rng, 3, 20, 1000),
		events:          pick(rng, 20, 60, 120, 200),
		clients:         pick(rng, 2, 10, 20),
	}
	if wish == nil {
		wish = slices.Clone(pick(rng, together...))
		for range rng.IntN(4) {
			if kind := trouble(rng.IntN(int(troubleKinds))); kind != unseenLoss { // most checks end with that
				wish = append(wish, kind)
			}
		}
	}
	for _, kind := range wish {
		p.troubles[kind] = pick(rng, 10, 30)
	}
	p.busy = rng.IntN(4) == 0
	return p
}

// parseTroubles reads the names of troubles, separated by commas.
func parseTroubles(names string) (list []trouble, err error) {
	for name := range strings.SplitSeq(names, ",") {
		kind := slices.Index(troubleNames[:], strings.TrimSpace(name))
		if kind < 0 {
			return nil, fmt.Errorf("there is no trouble %q, only %q", name, troubleNames)
		}
		list = append(list, trouble(kind))
	}
	return list, nil
}

func pick[T any](rng *rand.Rand, list ...T) T { return list[rng.IntN(len(list))] }

func (p plan) String() string {
	var names []string
	for kind, every := range p.troubles {
		if every != 0 {
			names = append(names, fmt.Sprintf("%s (every %d ticks)", troubleNames[kind], every))
		}
	}
	return fmt.Sprintf("%d voters at first, election timeout %d ticks, %s", p.voters, p.election,
		strings.Join(names, ", "))
}
