// Package torture runs a real cluster of example/kv, breaks it on purpose while clients use it, and
// judges what the clients saw. scripts/torture.sh runs it; docs/internals/testing.md says how to use it.
//
// The nodes are processes that reach each other only through proxies in this process, so a link can be
// cut, slowed or corrupted on any system and without privileges. One clock stamps all operations. A run
// is valid only if nothing was found and every fault was seen to happen.
package torture
