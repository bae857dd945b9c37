// Package timeline plans point-in-time restores from a continuous backup directory.
//
// A group's state at time T is the result of applying its log up to, but excluding, the first entry with a timestamp of T or
// later. The leader timestamps an entry after receiving its commands and before acknowledging them, so that state includes every
// write acknowledged before T and none sent after T. Entries without a timestamp (elections and membership changes) do not change
// the state. The log is always cut at a snapshot or a timestamped entry, so adding files does not move the cut.
//
// A snapshot and the entries that follow it cover a time span. The span starts after the snapshot's last write. It ends at the
// last entry's timestamp, or at the last poll that found no new entries. T can be restored if every group that existed at T has a
// span that covers it. The log of group 1 records when groups were created and removed.
package timeline
