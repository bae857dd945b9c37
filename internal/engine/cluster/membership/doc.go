// Package membership carries out the membership changes that an operator requests, as a series of Raft configuration changes.
//
// A [Changer] runs on the node that received the request. It fetches a report from the leader, plans one action from it (changeplan.go),
// has the leader execute that, and repeats (changer.go). In a sharded cluster, a removal first waits until the member's shards have
// moved (decommission.go). incarnations.go builds the parts of steps that bind each replica ID to one data directory.
// Packages rejoin and shards share the steps ([ConfStep]), and rejoin also the requests to the leader ([GroupRequest]).
//
// A Changer belongs to the goroutine that calls Run. Only its decommissioning marks are durable.
// It may read what its drive.Group and drive.Node publish, such as
// the leader, the applied membership, the shard map and the ticks, but never modifies them. All effects and all waiting go through
// [Environment], so the simulation runs the same code. Only [ConfStep.Propose] uses a Raft core, on the leader's event loop.
package membership
