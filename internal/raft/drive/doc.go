// Package drive is the logic around the raft cores of a node, without goroutines, locks, clocks or files. It feeds
// each core and routes its effects, batches writes to the log, applies committed entries, and forwards commands to
// the leader. It also starts groups, repairs a damaged log, quiesces idle groups, bootstraps a cluster, and rejoins it
// with a new replica ID after the log is lost (rejoin.go).
//
// Package node runs this code with goroutines, a disk and sockets; the simulation runs it in virtual time. So nothing
// here blocks, and nothing runs unless it is called. State that several stages of a group read is in atomic
// variables, each written by one stage. All other state belongs to one stage, which the comment of its type names:
//
//	event loop    Loop, Driver       one goroutine for many groups
//	log writer    Writer             one goroutine for all groups
//	apply stage   Applier            one goroutine at a time for each group
//	any stage     Node, Group, Peers
package drive
