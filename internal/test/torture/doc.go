// Package torture runs a real cluster of example/kv, breaks it on purpose while clients use it, and
// judges what the clients saw. scripts/torture.sh runs it, and its header lists the flags.
//
// The nodes are processes that reach each other only through proxies in this process, so a link can be
// cut, slowed or corrupted on any system and without privileges. One clock stamps all operations. A run
// is valid only if nothing was found and every fault was seen to happen.
//
// The faults include SIGKILL, SIGSTOP, SIGTERM, partitions, delayed and corrupted traffic, full and wiped disks, leadership transfers,
// drains and membership changes. A run checks that:
//
//   - keys, and structures of several keys, are linearizable;
//   - counters include each acknowledged increment once, and each unknown one at most once;
//   - reads satisfy their consistency level, and pipelined commands keep their order;
//   - a session's retry gets the original response;
//   - all nodes serve after each fault, converge, and never crash or report corruption.
//
// A failure keeps the logs, the data, the history and its visualization. A run does not cover failed fsyncs, clock changes, two wiped
// disks at once, or restarts on a full disk. The page cache survives SIGKILL, so only the power cuts of package accidents reveal
// missing fsyncs.
package torture
