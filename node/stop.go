package node

import (
	"fmt"

	"github.com/connectraft/connect/internal/engine/raft/drive"
)

// removeGroup stops a group for good and deletes its log and its snapshots, while the other groups go
// on. Its commands end with ErrGroupRemoved, or with ErrUnknown if they are in the log. The group leaves
// the stages in order, each once no more work of the group can reach that stage:
//
//  1. The group accepts no more commands, and its repair ends.
//  2. The event loop fails the calls that wait for the core and drops the group. The last item that it
//     puts into the log writer's queue for the group is an end marker.
//  3. The log writer reaches the marker: nothing of the group is written after it.
//  4. The apply stage ends, and a snapshot in progress is finished or abandoned.
//  5. The state on disk, the log, then the snapshots are deleted. After a crash during this step the
//     catalog still says that the group was removed, and the step is repeated.
func (k *groupReconciler) removeGroup(g *Group) error {
	g.drive.Halt()
	g.leaveStages()
	err := g.closeState()
	if err == nil {
		err = k.forget(g.id)
	}
	if err == nil {
		k.node.groups.remove(g.id)
		k.node.registry.forget(g.id)
		g.log.Info("group removed")
		g.emit(Event{Kind: GroupStopped, Detail: "removed"})
	}
	return err
}

// leaveStages waits until a halted group has left all stages: steps 1 to 4 of removeGroup.
func (g *Group) leaveStages() {
	g.starting.Wait()
	left := make(chan struct{})
	if g.post(drive.Event{Kind: drive.EventLeave, OnLeft: func() { close(left) }}) {
		<-left
	}
	g.closeApply()
	g.snapshots.work.Wait()
}

// forget deletes a group's data from the disk.
func (n *Node) forget(group uint64) error {
	// The state goes first: after a crash the next start repeats the removal only if it finds the group
	// in the log.
	if err := n.directory.removeState(group); err != nil {
		return fmt.Errorf("node %d: remove the state of group %d: %w", n.options.ID, group, err)
	}
	if err := n.logWriter.do(func() error { return n.wal().RemoveGroup(group) }); err != nil {
		return fmt.Errorf("node %d: remove the log of group %d: %w", n.options.ID, group, err)
	}
	if err := n.snaps.RemoveGroup(group); err != nil {
		return fmt.Errorf("node %d: remove the snapshots of group %d: %w", n.options.ID, group, err)
	}
	return nil
}
