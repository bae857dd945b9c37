package divergence

import (
	"cmp"
	"context"
	"math/rand/v2"
	"reflect"
	"time"

	"github.com/connectraft/connect/internal/state/adapter"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/internal/system/async"
)

// If the state checksums are partial or not comparable, replicas also compare row checksums; see value.Type.Rows. These are large, so
// they have exchanges of their own, which set Checksums.RowSeed. Only the response carries rows, and only the requester gets a result.
//
// A peer that has applied the same commands responds with rows of its current state. Under writes it rarely has, so each request also
// makes both replicas compute rows at the start of their next window. The next exchange compares those otherwise.
const (
	// rowBytesPerSecond limits the row exchanges that a node starts, for all groups together. Each is charged for the most bytes that
	// its work can produce, so this limits the work too.
	rowBytesPerSecond = 9000
	// rowMessageBytes estimates the size of a request and its response, without the rows.
	rowMessageBytes = 1000
)

// rowSample holds row checksums of the state at an index. Sums, Enums, Work and fields are from a value.Digest.
// In a request, Work is the work to spend, and Index is that of the requester's Machine.windowRows.
type rowSample struct {
	Index  uint64         `json:"index"`
	Sums   [][]byte       `json:"sums"`
	Enums  map[int][]byte `json:"enums,omitempty"`
	Work   int            `json:"work"`
	fields []string
}

// rowsAt computes row checksums of the current state. applied is the current applied index.
func (m *Machine) rowsAt(applied, seed uint64, work int) rowSample {
	var d value.Digest
	if s := typed.As[typed.Sampler](m.Machine); s != nil {
		start, isOnDisk := time.Now(), adapter.DurableOf(m.Machine) != nil
		d = s.Sample(func(t *value.Type, state reflect.Value) value.Digest {
			return t.Rows(state, seed, work, isOnDisk, m.peerStructures...)
		})
		m.pause.Add(hashPauseFactor * int64(time.Since(start)))
	}
	return rowSample{applied, d.Rows, d.Enums, d.Work, d.Fields}
}

// runRows compares the rows of one group after the other, whenever roundEnded is signaled.
func runRows(ctx context.Context, roundEnded <-chan struct{}, eachGroup func(visit func(*Group))) {
	for range roundEnded {
		eachGroup(func(g *Group) {
			if peers, _ := g.peersForRows(); len(peers) > 0 && g.drive.CaughtUp.Load() && ctx.Err() == nil {
				g.exchangeRows(ctx, peers, workPerExchange(eachGroup))
			}
		})
	}
}

// workPerExchange returns the work for the next exchange. A rolling restart waits for all groups, so those in a rollout share the work
// of two full exchanges, which take about compareInterval. Otherwise exchanges are full, because an idle group gets only one, and
// small samples of a large Go map have few rows in common.
func workPerExchange(eachGroup func(visit func(*Group))) int {
	exchanges := 0
	eachGroup(func(g *Group) {
		if peers, inRollout := g.peersForRows(); inRollout {
			exchanges += len(peers)
		}
	})
	return 2 * value.RowsWorkMax / max(2, exchanges)
}

// peersForRows returns the peers with which an exchange of rows is due, and whether one of them runs another binary. An idle group is
// compared once, except during a rollout.
func (g *Group) peersForRows() (peers []uint64, inRollout bool) {
	g.eachComparable(func(peer uint64, c comparison) {
		if c.needsRows && (c.otherBinary || c.rowsAt != g.drive.Applier.Applied()) {
			peers, inRollout = append(peers, peer), inRollout || c.otherBinary
		}
	})
	return peers, inRollout
}

// exchangeRows requests rows from peers, and sleeps to stay within rowBytesPerSecond.
func (g *Group) exchangeRows(ctx context.Context, peers []uint64, work int) {
	own, err := g.checksums(ctx, 0, rand.Uint64()|1, work, nil)
	if err != nil {
		return
	}

	request, bytes := *own, 0
	request.Rows = rowSample{Index: own.windowRows.Index, Work: work}
	for _, peer := range peers {
		before := g.comparisonWith(peer)
		other, err := g.host.Exchange(peer, own.Applied, &request)
		spent := own.Rows.Work
		if err == nil && other != nil {
			g.record(peer, before.pair, own, other)
			spent = max(spent, other.Rows.Work)
		}
		bytes += rowMessageBytes + spent/value.WorkPerRowByte*4/3 // JSON uses base64
	}
	async.Sleep(ctx, min(time.Duration(bytes)*time.Second/rowBytesPerSecond, pauseMax))
}

// compareRows compares the rows in a response with the local ones of the same state. Equal rows never clear a mismatch.
func (c *comparison) compareRows(own, other *Checksums) {
	if len(own.Rows.Sums) == 0 { // the state has no digest of its rows
		c.lacksRows, c.needsRows = true, false
		return
	}
	a, b := own.Rows, other.Rows
	if !own.hasSameCommands(other) {
		if a = own.windowRows; a.Index != b.Index || a.Index <= c.rowsAt {
			return
		}
	}
	c.rowsAt = a.Index

	var names []string
	for i := range min(len(a.Sums), len(b.Sums)) {
		if value.RowsDiffer(a.Sums[i], b.Sums[i]) || value.EnumsDiffer(a.Enums[i], b.Enums[i]) {
			names = append(names, a.fields[i])
			if hasEnum := len(a.Enums[i]) > 0; !hasEnum { // only rows for another binary have Enums
				c.contradictedAt = cmp.Or(c.contradictedAt, a.Index)
			}
		}
	}
	c.fields = names
	if len(names) > 0 && c.state.index == 0 {
		c.state, c.stateAt = stateMismatch(a.Index, names), max(c.stateAt, a.Index)
	}
}
