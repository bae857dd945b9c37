package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/connectraft/connect/statemachine"
)

// search is the time in which a stream has no node: before its first answer, and after its node has failed. It makes passes over
// the nodes, and decides after each pass what the caller is told.
type search struct {
	since        time.Time
	refusedSince time.Time // the first of the latest passes in a row that met only lasting refusals; zero = the last one did not
	pass         []visit   // of the nodes that this pass has tried in vain
	lastErr      error
	isTold       bool // ErrUnconfirmed was yielded
}

// patience is how long a search goes on in silence, unless a node says that it has no leader. An election or a restart fits.
const patience = 3 * time.Second

// add records a visit that has ended.
func (s *search) add(v visit) {
	if v.wasServed {
		s.since = time.Now()
	}
	if !v.wasServed || !v.isStale {
		s.pass, s.lastErr = append(s.pass, v), v.err
	}
}

func (s *search) hasTried(address string) bool {
	return slices.ContainsFunc(s.pass, func(v visit) bool { return v.address == address })
}

// endPass is called when all nodes were tried. It returns an error to yield before the next pass, or one that ends the stream, or
// neither.
func (s *search) endPass(o *Options) (doubt, final error) {
	var count [noRoom + 1]int
	worst := s.pass[0]
	for _, v := range s.pass {
		if v.cause != unreachable || slices.Contains(o.Addresses, v.address) { // a hint may be of no use from here
			count[v.cause]++
		}
		if v.cause > worst.cause {
			worst = v
		}
	}
	s.pass = nil
	isLate := func(since time.Time) bool { return time.Since(since) >= min(patience, o.Timeout) }
	if worst.cause < tooOld || count[notNow]+count[noLeader] > 0 {
		s.refusedSince = time.Time{}
	} else { // all nodes that answer refuse for a reason that lasts
		if s.refusedSince.IsZero() {
			s.refusedSince = time.Now() // an outage before does not count: the other nodes may be just starting
		}
		switch down := count[unreachable]; {
		case worst.cause == noGroup: // a new group, and the groups of a new member, take a moment to start
			if isLate(s.refusedSince) && count[noGroup] > down {
				return nil, worst.err
			}
		case isLate(s.refusedSince) || down == 0:
			return nil, worst.err
		}
	}
	if s.isTold || !s.refusedSince.IsZero() && !isLate(s.refusedSince) || !isLate(s.since) && count[noLeader] == 0 {
		return nil, nil
	}
	s.isTold = true
	// The node's error is only quoted: it must not match an error that ends a stream.
	return fmt.Errorf("%w: %v", statemachine.ErrUnconfirmed, worst.err), nil
}

// ended returns the error of a stream whose context has ended.
func (s *search) ended(ctx context.Context) error {
	if s.lastErr == nil {
		return &requestError{ErrUnavailable, context.Cause(ctx)}
	}
	return &requestError{ErrUnavailable, errors.Join(context.Cause(ctx), errors.New(s.lastErr.Error()))}
}
