package effects

import (
	"context"
	"sync"
)

// allGroups stands for every group of the node.
const allGroups = 0

// gate counts running attempts, and prevents new ones while leadership is being transferred.
type gate struct {
	// idle is signaled when the last attempt of a group ends. Its lock guards the maps, which are keyed by group ID or allGroups.
	idle           *sync.Cond
	holds, running map[uint64]int
}

func newGate() gate {
	return gate{idle: sync.NewCond(new(sync.Mutex)), holds: map[uint64]int{}, running: map[uint64]int{}}
}

// enter registers n attempts, unless the group is held. leave unregisters them.
func (g *gate) enter(group uint64, n int) bool {
	g.idle.L.Lock()
	defer g.idle.L.Unlock()
	if g.holds[group] > 0 || g.holds[allGroups] > 0 {
		return false
	}
	g.running[group] += n
	g.running[allGroups] += n
	return true
}

func (g *gate) leave(group uint64, n int) {
	g.idle.L.Lock()
	defer g.idle.L.Unlock()
	g.running[group] -= n
	g.running[allGroups] -= n
	if g.running[group] == 0 {
		g.idle.Broadcast()
	}
}

// hold makes enter fail until release is called.
func (g *gate) hold(group uint64) (release func()) {
	add := func(n int) {
		g.idle.L.Lock()
		defer g.idle.L.Unlock()
		g.holds[group] += n
	}
	add(1)
	return func() { add(-1) }
}

// wait blocks until the group has no running attempts or ctx is done, and returns the number that are left.
func (g *gate) wait(ctx context.Context, group uint64) (running int) {
	stop := context.AfterFunc(ctx, func() {
		g.idle.L.Lock()
		defer g.idle.L.Unlock()
		g.idle.Broadcast()
	})
	defer stop()
	g.idle.L.Lock()
	defer g.idle.L.Unlock()
	for g.running[group] > 0 && ctx.Err() == nil {
		g.idle.Wait()
	}
	return g.running[group]
}
