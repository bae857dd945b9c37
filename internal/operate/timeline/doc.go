// Package timeline knows which moments a directory of continuous backups can restore, and what each of them needs.
//
// The state of a group at a moment is the result of its entries before the first one whose time is not earlier. The
// leader gives an entry its time after it has received the commands and before it acknowledges them. So that state has
// every write that was acknowledged before the moment, and none that was sent after it. Entries without a time (elections
// and membership changes) do not change the state. The cut is always at a state or at an entry with a time, so it does
// not move when the directory grows.
//
// A state in a backup, and the log that continues it, cover a span of moments. The span begins after the last write in
// the state. It ends at the time of the last entry, or at the last time at which a member has said that there is no
// further entry. A moment can be restored if every group that existed at that moment has a span that covers it. The log
// of the first group says when groups were created and removed.
package timeline
