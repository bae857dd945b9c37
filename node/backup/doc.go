// Package backup backs up and restores a cluster that uses package node directly, and imports the state of another Raft library.
// The files have the format of the commands connect backup and connect restore.
//
// # Usage
//
//  1. Call [Backup] on a running member, or [Import] with the state of the old cluster.
//  2. Stop the old members, and call [Restore] on one node only.
//  3. Open that node and start its groups as usual. It is the only member of each.
//  4. Open the other nodes on empty directories with [node.Options.Join], and add them to every group, first to group 1.
//
// All three functions stream the state, so their own memory does not grow with its size. Sharded clusters need the commands instead.
package backup
