// Package drive is what a node does around the cores of its groups, but for goroutines, locks, clocks and files:
// what a turn of an event loop gives to a core and where the effects go, what one write of the log has, the steps
// of the apply stage, how a group begins, how a damaged log is repaired, when the life of a node ends (life.go) and how
// the next one gets into its groups (door.go), when a group quiesces, and how commands reach the leader.
//
// Package node runs it with goroutines, a disk and sockets; the simulation runs the same code in virtual time. So
// nothing here waits, and nothing happens by itself. What several stages of a group read is in atomic variables,
// each written by one stage. Everything else belongs to the stage that the comment of its type names:
//
//	event loop    Loop, Driver       one goroutine for many groups
//	log writer    Writer             one goroutine for all groups
//	apply stage   Applier            one goroutine at a time for each group
//	anybody       Node, Group, Peers
package drive
