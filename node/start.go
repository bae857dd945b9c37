package node

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/replicaid"
)

// launch starts a group, usually from its own log. If the log is empty or damaged, or its snapshot is lost, a goroutine asks the peers
// first.
func (g *Group) launch() error {
	g.node.directory.exclusive.RLock()
	defer g.node.directory.exclusive.RUnlock()
	needsPeers, err := g.drive.Start()
	if err != nil {
		g.node.registry.forget(g.id) // the group may have registered its members before it failed
		g.node.groups.remove(g.id)
		return errors.Join(err, g.closeState())
	}
	if !needsPeers {
		return g.node.Err()
	}
	r := drive.NewStartup(g.drive)
	g.drive.Startup.Store(r)
	if g.node.drive.Identity().Cluster.UUID == "" {
		signal(g.node.rejoiner.wake) // the bootstrap waits for the first group
	}
	g.starting.Add(1)
	g.node.starting.Go(func() {
		defer g.starting.Done()
		if err := g.runStartup(r); err != nil && !errors.Is(err, ErrClosed) {
			g.drive.Fail(err)
		}
	})
	return nil
}

// runStartup returns when the group has started, or cannot start.
func (g *Group) runStartup(r *drive.Startup) error {
	ticker := time.NewTicker(g.node.options.Tick)
	defer ticker.Stop()
	for {
		g.node.directory.exclusive.RLock()
		done, err := r.Step()
		g.node.directory.exclusive.RUnlock()
		if done || err != nil {
			return err
		}
		select {
		case <-ticker.C:
		case <-g.startupWake:
		case <-g.node.stopping:
			return ErrClosed
		}
		if g.drive.GroupRemoved.Load() {
			return ErrGroupRemoved
		}
		if err := g.node.Err(); err != nil {
			return err
		}
	}
}

// startupError says what a group that has not begun waits for, and what to do about it.
func (g *Group) startupError() error {
	if n := g.node.drive; n.Identity().Cluster.UUID == "" {
		return fmt.Errorf("the data directory is empty, waiting for the bootstrap (%s)", cmp.Or(n.Condition().Waits, "asking the other nodes"))
	}
	r := g.drive.Startup.Load()
	if r != nil && r.WantedIndex() != 0 {
		return fmt.Errorf("the log begins at index %d and its snapshots are lost, asking the other "+
			"members for one", r.WantedIndex()+1)
	}
	members := ""
	if r != nil {
		members = g.describeAwaited(r.Awaited())
	}
	if damage := g.drive.Wal().Corruption(); damage != nil {
		return fmt.Errorf("the log is damaged, asking the other members%s: %w", members, damage)
	}
	return fmt.Errorf("the group is new to this node, asking the other members how far they are%s", members)
}

func (g *Group) describeAwaited(w drive.Awaited) string {
	switch {
	case len(w.Missing) > 0 && len(w.Answered) == 0:
		return " (none of " + formatMembers(w.Missing) + " has answered)"
	case len(w.Missing) > 0 && g.drive.New.Load():
		return " (no response from nodes " + formatMembers(w.Missing) + "; a new group needs all its initial members)"
	case len(w.Missing) > 0:
		return " (no response from nodes " + formatMembers(w.Missing) + ")"
	}
	return " (if the others do not have what is missing, see \"What to do about damage\" in docs/incidents.md)"
}

// formatMembers writes the members of some replicas as errors show them.
func formatMembers(ids []uint64) string {
	return strings.Trim(fmt.Sprint(replicaid.Members(ids)), "[]")
}
