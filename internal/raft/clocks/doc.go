// Package clocks keeps the time of a node although clocks are wrong: its own ones, and those of the other
// members.
//
// A machine has two clocks. The wall clock says what time it is; it can be set, and be hours off, for
// example when the hardware clock is in local time until NTP steps it. The monotonic clock is never set, and
// stands still while the machine is suspended. The package makes two things of them:
//
//   - [Moment.Elapsed] ages what must not get old, such as a leader's lease. It leaps whenever the monotonic
//     clock may have stood still.
//   - [Replicated] is the time that a leader gives to new entries. It never falls behind the leader's
//     monotonic clock, and no single wall clock can push it far ahead.
package clocks
