// Package clocks gives a node usable time even if its own clocks, or those of other members, are wrong.
//
// A machine has two clocks. The wall clock tells the time of day. It can be set, and can be hours off, for example
// when the hardware clock is in local time until NTP steps it. The monotonic clock is never set, but stands still
// while the machine is suspended. The package derives two clocks from them:
//
//   - [Moment.Elapsed] measures ages that must not be underestimated, such as that of a leader's lease. It jumps
//     forward whenever the monotonic clock may have stood still.
//   - [Replicated] is the time that a leader gives to new entries. It advances at least as fast as the leader's
//     monotonic clock, and no single wall clock can push it far ahead.
package clocks
