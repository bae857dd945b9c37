package dev

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

// rebuild builds the program after its files have changed, and gives it to the nodes.
func (d *dev) rebuild(ctx context.Context) {
	for _, n := range d.nodes {
		n.use(d.program.previous) // a node that ends meanwhile must not be the first to try the new program
	}
	d.say("file change detected")
	d.watcher.watch(d.program.sources(ctx))
	isNew := false
	err := d.program.build(ctx)
	if err == nil {
		d.warnAgain()
		err = ownsData(d.program.path)
	}
	if err == nil {
		isNew, err = d.program.isNew()
	}
	switch {
	case ctx.Err() != nil:
	case err != nil:
		d.say("%v\nthe nodes keep running their current binary", err)
	case isNew || d.isMixed:
		d.upgrade(ctx)
	default:
		for _, n := range d.nodes {
			n.use(d.program.path)
		}
		d.say("the binary is unchanged; not restarting")
	}
}

// upgrade restarts the nodes with the new program.
//
// Nodes that do not serve come first, all at once: the new program may mend them, and none of them can serve before a majority
// runs. The others follow one at a time. If one of those fails, it goes back to the previous program and the upgrade ends, so
// the cluster serves as it did before.
func (d *dev) upgrade(ctx context.Context) {
	d.isUpgraded, d.isMixed = true, true
	defer d.health.reset()
	serving, idle := d.byService(ctx)
	failed := d.restartIdle(ctx, idle)
	for i, n := range serving {
		err := d.awaitService(ctx, n, n.restart(ctx, d.program.path))
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			d.say("node %d failed with the new binary: %v", n.ID, err)
			d.goBack(ctx, append(idle, n), serving[:i])
			return
		}
	}
	if ctx.Err() != nil {
		return
	}
	if err := d.program.keep(); err != nil {
		d.say("failed to save a copy of the new binary for rollback: %v", err)
	}
	d.isMixed = false
	if len(failed) > 0 {
		d.say("the new binary failed on nodes %s", overview.IDs(failed))
		return
	}
	d.say("all nodes are running the new binary")
}

// byService divides the nodes into those that serve and those that do not. It waits through an election.
func (d *dev) byService(ctx context.Context) (serving, idle []*devNode) {
	deadline := time.Now().Add(StartTimeout)
	for _, n := range d.nodes {
		if n.settle(ctx, nil, deadline) == nil {
			serving = append(serving, n)
		} else {
			idle = append(idle, n)
		}
	}
	return serving, idle
}

// restartIdle gives the new program to nodes that do not serve, and returns those on which it fails.
func (d *dev) restartIdle(ctx context.Context, nodes []*devNode) (failed []uint64) {
	var processes []*process
	for _, n := range nodes {
		processes = append(processes, n.restart(ctx, d.program.path))
	}
	deadline := time.Now().Add(StartTimeout)
	for i, n := range nodes {
		if err, ok := errors.AsType[*programError](n.settle(ctx, processes[i], deadline)); ok && ctx.Err() == nil {
			if failed = append(failed, n.ID); len(failed) == 1 { // the others most likely say the same
				d.say("node %d failed with the new binary: %v", n.ID, err)
			}
		}
	}
	return failed
}

// awaitService waits until a new process of a node serves or has failed. No time is too long for a large state, so it gives up
// only when the user has changed the program again.
func (d *dev) awaitService(ctx context.Context, n *devNode, p *process) error {
	err := n.settle(ctx, p, time.Now().Add(StartTimeout))
	for isTold := false; ; isTold = true {
		if _, failed := errors.AsType[*programError](err); err == nil || failed || d.watcher.hasSettled() {
			return err
		}
		if !cli.Sleep(ctx, devPeriod) {
			return ctx.Err()
		}
		if !isTold {
			d.say("the upgrade is waiting for node %d to become ready: %v", n.ID, err)
		}
		d.tellHealth(ctx)
		err = n.settle(ctx, p, time.Now())
	}
}

// goBack restarts nodes with the previous program. The nodes that serve with the new one keep it.
func (d *dev) goBack(ctx context.Context, nodes, upgraded []*devNode) {
	var last *process
	for _, n := range nodes {
		last = n.restart(ctx, d.program.previous)
	}
	_ = nodes[len(nodes)-1].settle(ctx, last, time.Now().Add(StartTimeout)) // tellHealth reports a failure
	var keep []uint64
	for _, n := range upgraded {
		keep = append(keep, n.ID)
	}
	switch {
	case ctx.Err() != nil:
	case len(keep) > 0:
		d.say("nodes %s are running the new binary; the others are running the previous binary", overview.IDs(keep))
	default:
		d.say("rolled back to the previous binary")
	}
}

// programError says that a node will not serve with the program that it has.
type programError struct{ error }

// settle waits until it is clear whether the node serves, at most until deadline. It returns nil if it does, a *programError, or
// another reason. p is the process to watch, nil for any.
func (n *devNode) settle(ctx context.Context, p *process, deadline time.Time) error {
	for {
		if p != nil && p.hasEnded() {
			return &programError{p.explain()}
		}
		reason := n.ready(ctx)
		if reason == nil || n.failure() != nil {
			return reason
		}
		if s, err := n.status(ctx); err == nil {
			if i := slices.IndexFunc(s.Groups, func(g admin.Group) bool { return g.Failed != "" }); i >= 0 || s.Summary.Failed > 0 {
				if i >= 0 {
					reason = errors.New(s.Groups[i].Failed)
				}
				return &programError{fmt.Errorf("%w\nsee the log in %s; %s", reason, logOf(n.ID), freshAdvice)}
			}
			if s.State == admin.StateRemoved || s.State == admin.StateWaiting && n.Join {
				return reason
			}
		}
		if time.Now().After(deadline) || !cli.Sleep(ctx, devPoll) {
			return reason
		}
	}
}
