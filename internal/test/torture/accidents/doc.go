// Package accidents runs short rounds in which two or three accidents overlap on one cluster of real
// processes: power cuts, damaged, lost and restored disks, paused machines, and interrupted changes of
// members and groups. Members that have lost data must come back by themselves, and every acknowledged
// write must be readable everywhere. Only a cluster that has lost a majority may say that it cannot
// serve.
package accidents
