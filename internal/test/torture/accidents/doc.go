// Package accidents runs short rounds in which two or three accidents meet on one cluster of real
// processes: power cuts, damaged, lost and restored disks, paused machines, and changes of members and
// groups that are cut off. Members that have lost something must come back by themselves, and every
// acknowledged write must be readable everywhere. Only a cluster that has lost a majority may say that it cannot serve.
package accidents
