// Package transport carries raft messages, opaque requests and snapshot streams between the
// nodes of a cluster over TCP.
//
// Every node dials every peer. A connection carries data in one direction only, from the dialler to the
// acceptor, so that the two directions never wait for each other. There are two such connections to each peer,
// called lanes. The urgent lane carries votes, heartbeats, acknowledgements and read rounds; the bulk lane
// carries appends and requests. So a backlog of appends never delays the heartbeats that keep a leader in
// office. Each snapshot has a connection of its own.
//
// Sending never blocks. Messages that cannot be sent are dropped and reported through Handler.PeerLost. The
// caller knows what was in flight, and decides what to send again.
//
// The bytes on the wire are described in docs/internals/peer-protocol.md.
package transport
