// Package accidents runs short rounds in which two or three faults overlap on a cluster of real processes: power failures;
// corrupted, lost and restored disks; paused machines; and interrupted membership and group changes. Members that have lost
// data must rejoin automatically, and every acknowledged write must be readable on all members. Only a cluster that has lost
// its quorum may report that it is unavailable.
package accidents
