package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/connectraft/connect/statemachine"
)

// failover tracks a stream's attempts to find a node, initially and after its node fails. After each pass over the nodes, it
// decides whether to report an error to the caller.
type failover struct {
	since         time.Time
	rejectedSince time.Time      // since when all passes have met only permanent rejections; otherwise zero
	pass          []watchAttempt // the failed attempts of the current pass
	lastErr       error
	hasWarned     bool // ErrUnconfirmed was yielded
}

// failoverGrace delays ErrUnconfirmed long enough for an election or a restart. It does not apply if a node reports no leader.
const failoverGrace = 3 * time.Second

func (s *failover) add(v watchAttempt) {
	if v.wasServed {
		s.since = time.Now()
	}
	if !v.wasServed || !v.isStale {
		s.pass, s.lastErr = append(s.pass, v), v.err
	}
}

func (s *failover) hasTried(address string) bool {
	return slices.ContainsFunc(s.pass, func(v watchAttempt) bool { return v.address == address })
}

// endPass is called after all nodes have been tried. It returns a warning to yield before the next pass, a fatal error, or
// neither.
func (s *failover) endPass(o *Options) (warning, final error) {
	var count [limitReached + 1]int
	worst := s.pass[0]
	for _, v := range s.pass {
		// A hinted address may not be reachable from this client.
		if v.cause != unreachable || slices.Contains(o.Addresses, v.address) || errors.Is(v.err, errSlowDial) {
			count[v.cause]++
		}
		if v.cause > worst.cause {
			worst = v
		}
	}
	s.pass = nil
	isLate := func(since time.Time) bool { return time.Since(since) >= min(failoverGrace, o.Timeout) }
	if worst.cause < unsupported || count[unavailable]+count[noLeader] > 0 {
		s.rejectedSince = time.Time{}
	} else { // every reachable node rejected the watch permanently
		if s.rejectedSince.IsZero() {
			s.rejectedSince = time.Now() // exclude any preceding outage: the other nodes may still be starting
		}
		switch down := count[unreachable]; {
		case worst.cause == noGroup: // new groups, and the groups of a new member, take time to start
			if isLate(s.rejectedSince) && count[noGroup] > down {
				return nil, worst.err
			}
		case isLate(s.rejectedSince) || down == 0:
			return nil, worst.err
		}
	}
	if s.hasWarned || !s.rejectedSince.IsZero() && !isLate(s.rejectedSince) || !isLate(s.since) && count[noLeader] == 0 {
		return nil, nil
	}
	s.hasWarned = true
	// Do not wrap the node's error: the warning must not match a fatal error.
	return fmt.Errorf("%w: %v", statemachine.ErrUnconfirmed, worst.err), nil
}

// contextError returns the stream's error after ctx is done.
func (s *failover) contextError(ctx context.Context) error {
	if s.lastErr == nil {
		return &requestError{ErrUnavailable, context.Cause(ctx)}
	}
	return &requestError{ErrUnavailable, errors.Join(context.Cause(ctx), errors.New(s.lastErr.Error()))}
}
