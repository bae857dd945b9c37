package node

import (
	"fmt"

	"github.com/connectraft/connect/internal/raft/drive"
)

// removeGroup stops a group for good and forgets its log and its snapshots, while the others go on.
// Its commands end with ErrGroupRemoved, or with ErrUnknown when they are in the log. The stages
// are left one after the other, each when nothing of the group can reach it any more:
//
//  1. It takes no more commands, and its repair ends.
//  2. The event loop ends what waits for the core and gives the group up. The last thing it puts
//     into the Ready channel for the group is the end of it.
//  3. The log writer has reached that end: nothing of the group is written after it.
//  4. The apply stage has ended, and the snapshot it may have begun is written or given up.
//  5. The state on disk, the log, then the snapshots are forgotten. After a crash before this is done the catalog
//     still says that the group was removed, and it is done again.
func (n *Node) removeGroup(g *Group) error {
	g.drive.Halt()
	g.starting.Wait()
	left := make(chan struct{})
	if g.post(drive.Mail{Kind: drive.MailEnd, Ended: func() { close(left) }}) {
		<-left
	}
	g.closeApply()
	g.snapshots.work.Wait()
	err := g.closeState()
	if err == nil {
		err = n.reconciler.forget(g.id)
	}
	if err == nil {
		n.groups.remove(g.id)
		n.registry.forget(g.id)
		g.log.Info("group removed")
		g.emit(Event{Kind: GroupStopped, Detail: "removed"})
	}
	return err
}

// forget removes what the disk has of a group.
func (n *Node) forget(group uint64) error {
	// First: what the next start finds of a group that was removed, in the log, has it done again.
	if err := n.removeState(group); err != nil {
		return fmt.Errorf("node %d: remove the state of group %d: %w", n.options.ID, group, err)
	}
	if err := n.onLog(func() error { return n.wal().RemoveGroup(group) }); err != nil {
		return fmt.Errorf("node %d: remove the log of group %d: %w", n.options.ID, group, err)
	}
	if err := n.snaps.RemoveGroup(group); err != nil {
		return fmt.Errorf("node %d: remove the snapshots of group %d: %w", n.options.ID, group, err)
	}
	return nil
}
