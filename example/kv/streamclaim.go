package main

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strings"
)

var errClaimCount = errors.New("ERR COUNT must be > 0")

// XAUTOCLAIM limits. The first three match Redis.
const (
	claimCountDefault = 100
	claimCountMax     = math.MaxInt64 / 16
	scansPerClaim     = 10      // pending entries scanned per unit of COUNT
	claimScansMax     = 1 << 18 // applies regardless of COUNT
)

// claim holds the state of an XCLAIM or XAUTOCLAIM command, which reassigns pending entries to a consumer.
type claim struct {
	consumer string
	minIdle  int64
	now      int64
	at       int64 // new delivery time
	count    int64 // new delivery count; if negative, the count is incremented unless justIDs is set
	justIDs  bool
	isForced bool // entries that are not pending are claimed too

	budget  responseBudget
	claimed []any
}

func (r *request) newClaim() (*claim, error) {
	minIdle, err := r.claimNumber(3, "min-idle-time")
	err = cmp.Or(err, checkName(r.Arg(2)))
	return &claim{consumer: r.Arg(2), minIdle: minIdle, now: r.now, at: r.now, count: -1, budget: newWriteBudget(), claimed: []any{}}, err
}

func (r *request) claimNumber(i int, what string) (int64, error) {
	n, ok := parseInteger(r.Arg(i))
	if !ok {
		return 0, fmt.Errorf("ERR Invalid %s argument for %s", what, strings.ToUpper(r.Name()))
	}
	return n, nil
}

func (r *request) claimedGroup() (*stream, *consumerGroup, error) {
	s, g, err := r.groupForWrite(r.Arg(0), r.Arg(1))
	if err == nil && g == nil {
		err = errNoKeyOrGroup(r.Arg(0), r.Arg(1))
	}
	return s, g, err
}

func (c *claim) isIdle(d delivery) bool { return c.minIdle <= 0 || c.now-d.at >= c.minIdle }

// take claims e, whose current delivery count is count. It returns false if e does not fit in the response.
func (c *claim) take(g *consumerGroup, e entry, count int64) bool {
	if c.justIDs {
		e.fields = nil
	}
	if !c.budget.takeEntry(e) {
		return false
	}
	if c.justIDs {
		c.claimed = append(c.claimed, e.id.String())
	} else {
		c.claimed = append(c.claimed, e.response())
		count++
	}
	if c.count >= 0 {
		count = c.count
	}
	g.touch(c.consumer, c.now)
	g.assign(delivery{e.id, c.consumer, c.at, count})
	return true
}

// parseOptions parses the options of XCLAIM, starting at argument i.
func (c *claim) parseOptions(r *request, i int) (lastID streamID, err error) {
	for ; i < r.Len() && err == nil; i++ {
		switch name := r.optionWithValue(i); {
		case strings.EqualFold(r.Arg(i), "force"):
			c.isForced = true
		case strings.EqualFold(r.Arg(i), "justid"):
			c.justIDs = true
		case name == "idle":
			i++
			c.at, err = r.claimNumber(i, "IDLE option")
			c.at = c.now - c.at
		case name == "time":
			i++
			c.at, err = r.claimNumber(i, "TIME option")
		case name == "retrycount":
			i++
			c.count, err = r.claimNumber(i, "RETRYCOUNT option")
		case name == "lastid":
			i++
			lastID, err = parseID(r.Arg(i), 0)
		default:
			err = fmt.Errorf("ERR Unrecognized XCLAIM option '%s'", r.Arg(i))
		}
	}
	if c.at < 0 || c.at > c.now {
		c.at = c.now
	}
	return lastID, err
}

// claimEntries implements XCLAIM. Entries that do not fit in the response are not claimed.
func claimEntries(r *request) (any, error) {
	s, g, err := r.claimedGroup()
	if err != nil {
		return nil, err
	}
	c, err := r.newClaim()
	if err != nil {
		return nil, err
	}
	ids, _ := r.parseIDs(4) // the options start at the first argument that is not an ID
	lastID, err := c.parseOptions(r, 4+len(ids))
	if err != nil {
		return nil, err
	}
	if g.lastID.isBefore(lastID) {
		g.lastID = lastID
	}
	for _, id := range ids {
		e, exists := s.get(id)
		switch d, isPending := g.pending.Get(delivery{id: id}); {
		case !exists:
			g.acknowledge(id)
		case isPending && c.isIdle(d):
			c.take(g, e, d.count)
		case !isPending && c.isForced:
			c.take(g, e, 1)
		}
		if c.budget.exhausted {
			break
		}
	}
	return c.claimed, nil
}

// claimIdleEntries implements XAUTOCLAIM. It returns the next cursor, the claimed entries, and the IDs of deleted entries.
func claimIdleEntries(r *request) (any, error) {
	c, err := r.newClaim()
	if err != nil {
		return nil, err
	}
	ids, err := parseRange(r.Arg(4), "+")
	count := int64(claimCountDefault)
	for i := 5; i < r.Len() && err == nil; i++ {
		switch {
		case strings.EqualFold(r.Arg(i), "justid"):
			c.justIDs = true
		case r.optionWithValue(i) == "count":
			i++
			if count, err = parseAtLeast(r.Arg(i), 1, errClaimCount); err != nil || count > claimCountMax {
				err = errClaimCount
			}
		default:
			err = errSyntax
		}
	}
	if err != nil {
		return nil, err
	}
	s, g, err := r.claimedGroup()
	if err != nil {
		return nil, err
	}
	next, removed := c.sweep(r, s, g, ids, count)
	return []any{next.String(), c.claimed, removed}, nil
}

// sweep claims or drops up to count pending entries in ids. next is the ID to resume from, or lowestID if the scan is complete.
func (c *claim) sweep(r *request, s *stream, g *consumerGroup, ids idRange, count int64) (next streamID, removed []any) {
	removed = []any{}
	for scansLeft := min(count*scansPerClaim, claimScansMax); ; scansLeft-- {
		var d delivery
		g.each(ids, func(first delivery) bool {
			d = first
			return false
		})
		if d.id == lowestID || scansLeft == 0 || int64(len(c.claimed)+len(removed)) == count {
			return d.id, removed
		}
		r.spend(elementSteps/2, 0)
		r.countWork(elementSteps)
		switch e, exists := s.get(d.id); {
		case exists && c.isIdle(d):
			c.take(g, e, d.count)
		case !exists && c.budget.take(1, idBytesMax):
			g.acknowledge(d.id)
			removed = append(removed, d.id.String())
		}
		if c.budget.exhausted {
			return d.id, removed
		}
		ids = after(d.id)
	}
}
