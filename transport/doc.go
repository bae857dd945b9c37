// Package transport carries raft messages, opaque requests and snapshot streams between the
// nodes of a cluster over TCP.
//
// # Usage
//
// Package node manages a transport for you. With your own Raft driver:
//
//  1. Implement a [Handler] for incoming messages, and call [New] and [Transport.Start].
//  2. Add the other members with [Transport.SetPeer]. The transport connects and reconnects in the background, and
//     calls [Handler.PeerUp] each time.
//  3. Queue the messages of each raft.Ready with [Transport.SendRaft], then call [Transport.Flush]. Use
//     [Transport.SendSnapshot] for snapshots, and [Transport.Send] for your own requests.
//  4. Call [Transport.Close] at shutdown.
//
// # Connections
//
// Every node dials every peer. A connection carries data in one direction only, from the dialler to the acceptor, so
// that the two directions never wait for each other. There are two such connections to each peer, called lanes. The
// urgent lane carries votes, heartbeats, acknowledgements and ReadIndex messages; the bulk lane carries appends and
// requests. A backlog of appends therefore never delays heartbeats. Each snapshot has a connection of its own.
//
// Sending never blocks. Messages that cannot be sent are dropped and reported through Handler.PeerLost. Retransmission
// is up to the caller.
//
// The bytes on the wire are described in docs/internals/peer-protocol.md.
package transport
