package server

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/connectraft/connect/node"
)

// ready returns nil when clients are served well on this node, else why they are not. With only other than
// 0 that is about one group alone.
func (s *Server) ready(only uint64) error {
	if !s.opened.Load() {
		return s.recovery()
	}
	if err := s.Err(); err != nil {
		return err
	}
	if s.clients.stopping() {
		return node.ErrClosed
	}
	if only != 0 {
		g := s.node.Group(only)
		if g == nil {
			if err := s.node.Unstarted()[only]; err != nil {
				return notStarted(only, err)
			}
			return fmt.Errorf("group %d does not run on this node", only)
		}
		return g.Ready()
	}
	if err := s.group.Ready(); err != nil {
		return err
	}
	return s.troubled()
}

// recovery says how far a node is that has not opened yet.
func (s *Server) recovery() error {
	n := s.starting.Load()
	if n == nil {
		return errors.New("starting: reading the log")
	}
	if g := n.Group(groupID); g != nil {
		if err := g.Ready(); err != nil {
			return fmt.Errorf("starting: %w", err)
		}
	}
	return errors.New("starting")
}

// troubled looks for groups besides the first that this very node does not serve, and names one. Groups that
// it has no part in do not count, nor those without a leader: another node would serve them no better.
func (s *Server) troubled() (first error) {
	unstarted := s.node.Unstarted()
	count := len(unstarted)
	if count > 0 {
		id := slices.Min(slices.Collect(maps.Keys(unstarted)))
		first = notStarted(id, unstarted[id])
	}
	for _, g := range s.node.Groups() {
		err := g.Ready()
		if g == s.group || err == nil || isElsewhere(err) {
			continue
		}
		if count++; first == nil {
			first = err
		}
	}
	if count > 1 {
		return fmt.Errorf("%d groups are not served here: %w", count, first)
	}
	return first
}

// notStarted is why a group that the cluster has does not serve on a node that could not start it.
func notStarted(group uint64, err error) error {
	return fmt.Errorf("group %d could not be started: %w", group, err)
}

// isElsewhere reports whether a group does not serve for a reason that is not this node's.
func isElsewhere(err error) bool {
	if errors.Is(err, node.ErrNewDisk) { // which may be ErrRefused too
		return false
	}
	for _, reason := range []error{node.ErrNotAdded, node.ErrRemoved, node.ErrRefused,
		node.ErrGroupRemoved, node.ErrNoLeader} {
		if errors.Is(err, reason) {
			return true
		}
	}
	return false
}
