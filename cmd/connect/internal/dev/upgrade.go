package dev

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/system/async"
)

// rebuild builds the program after a file change, and upgrades the nodes if the binary changed.
func (d *dev) rebuild(ctx context.Context) {
	for _, n := range d.nodes {
		n.setBinary(d.program.previous) // a node that exits meanwhile must not restart with the untested binary
	}
	d.logf("file change detected")
	d.watcher.watch(d.program.sources(ctx))
	isNew := false
	err := d.program.build(ctx)
	if err == nil {
		d.triggerVet()
		err = checkDataOwner(d.program.path)
	}
	if err == nil {
		isNew, err = d.program.isNew()
	}
	switch {
	case ctx.Err() != nil:
	case err != nil:
		d.logf("%v\nthe nodes keep running their current binary", err)
	case isNew || d.isMixed:
		d.upgrade(ctx)
	default:
		for _, n := range d.nodes {
			n.setBinary(d.program.path)
		}
		d.logf("the binary is unchanged; not restarting")
	}
}

// upgrade restarts the nodes with the new binary.
//
// Nodes that are not ready are restarted first, together: the new binary may fix them, and none can serve without a quorum. The
// others are restarted one at a time. If one of those fails, it is rolled back and the upgrade stops, so the cluster remains
// available.
func (d *dev) upgrade(ctx context.Context) {
	d.isUpgraded, d.isMixed = true, true
	defer d.health.reset()
	serving, unready := d.splitByReadiness(ctx)
	failed := d.restartUnready(ctx, unready)
	for i, n := range serving {
		err := d.awaitService(ctx, n, n.restart(ctx, d.program.path))
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			d.logf("node %d failed with the new binary: %v", n.ID, err)
			d.rollBack(ctx, append(unready, n), serving[:i])
			return
		}
	}
	if ctx.Err() != nil {
		return
	}
	if err := d.program.saveCopy(); err != nil {
		d.logf("failed to save a copy of the new binary for rollback: %v", err)
	}
	d.isMixed = false
	if len(failed) > 0 {
		d.logf("the new binary failed on nodes %s", overview.IDs(failed))
		return
	}
	d.logf("all nodes are running the new binary")
}

// splitByReadiness separates the ready nodes from the others, allowing time for an election.
func (d *dev) splitByReadiness(ctx context.Context) (serving, unready []*devNode) {
	deadline := time.Now().Add(StartTimeout)
	for _, n := range d.nodes {
		if n.waitReady(ctx, nil, deadline) == nil {
			serving = append(serving, n)
		} else {
			unready = append(unready, n)
		}
	}
	return serving, unready
}

// restartUnready restarts unready nodes with the new binary, and returns the IDs of those on which it fails.
func (d *dev) restartUnready(ctx context.Context, nodes []*devNode) (failed []uint64) {
	var processes []*process
	for _, n := range nodes {
		processes = append(processes, n.restart(ctx, d.program.path))
	}
	deadline := time.Now().Add(StartTimeout)
	for i, n := range nodes {
		if err, ok := errors.AsType[*binaryError](n.waitReady(ctx, processes[i], deadline)); ok && ctx.Err() == nil {
			if failed = append(failed, n.ID); len(failed) == 1 { // the other errors are probably identical
				d.logf("node %d failed with the new binary: %v", n.ID, err)
			}
		}
	}
	return failed
}

// awaitService waits until a restarted node is ready or has failed. There is no timeout, because a large state may take
// arbitrarily long to load, but another file change aborts the wait.
func (d *dev) awaitService(ctx context.Context, n *devNode, p *process) error {
	err := n.waitReady(ctx, p, time.Now().Add(StartTimeout))
	for isLogged := false; ; isLogged = true {
		if _, failed := errors.AsType[*binaryError](err); err == nil || failed || d.watcher.hasSettled() {
			return err
		}
		if !async.Sleep(ctx, watchPeriod) {
			return ctx.Err()
		}
		if !isLogged {
			d.logf("the upgrade is waiting for node %d to become ready: %v", n.ID, err)
		}
		d.reportHealth(ctx)
		err = n.waitReady(ctx, p, time.Now())
	}
}

// rollBack restarts nodes with the previous binary. The nodes in upgraded keep the new one.
func (d *dev) rollBack(ctx context.Context, nodes, upgraded []*devNode) {
	var last *process
	for _, n := range nodes {
		last = n.restart(ctx, d.program.previous)
	}
	_ = nodes[len(nodes)-1].waitReady(ctx, last, time.Now().Add(StartTimeout)) // reportHealth reports a failure
	var keep []uint64
	for _, n := range upgraded {
		keep = append(keep, n.ID)
	}
	switch {
	case ctx.Err() != nil:
	case len(keep) > 0:
		d.logf("nodes %s are running the new binary; the others are running the previous binary", overview.IDs(keep))
	default:
		d.logf("rolled back to the previous binary")
	}
}

// binaryError indicates that a node cannot become ready with its current binary.
type binaryError struct{ error }

// waitReady polls until the node is ready, it fails, or the deadline passes. It returns nil if the node is ready, and a
// *binaryError if a group has failed or the optional process p has exited.
func (n *devNode) waitReady(ctx context.Context, p *process, deadline time.Time) error {
	for {
		if p != nil && p.hasExited() {
			return &binaryError{p.explain()}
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
				return &binaryError{fmt.Errorf("%w\nsee the log in %s; %s", reason, logOf(n.ID), freshAdvice)}
			}
			if s.State == admin.StateRemoved || s.State == admin.StateWaiting && n.Join {
				return reason
			}
		}
		if time.Now().After(deadline) || !async.Sleep(ctx, readyPollPeriod) {
			return reason
		}
	}
}
