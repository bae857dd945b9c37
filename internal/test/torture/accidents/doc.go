// Package accidents runs short rounds in which two or three faults overlap on a cluster of real processes: power failures;
// corrupted, lost and restored disks; paused machines; and interrupted membership and group changes. Members that have lost
// data must rejoin automatically, and every acknowledged write must be readable on all members. Only a cluster that has lost
// its quorum may report that it is unavailable.
//
// Some bugs take hundreds of rounds to appear: run scripts/torture.sh -rounds 500, and repeat one with -rounds 1 -seed N. A power cut
// shuts down the node's own ext4 file system without flushing. Without root on Linux, it is only SIGKILL. The rounds do not cover
// undetectable corruption, or the rollback of a disk while other members are down.
package accidents
