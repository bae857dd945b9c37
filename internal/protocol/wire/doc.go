// Package wire defines what clients and servers of Connect exchange: the frames of the binary client protocol and the
// encoding of a named command. docs/internals/protocol.md describes both for those who write a client in another
// language.
//
// A connection of the binary protocol opens with a preamble from the client. Its first byte, [Magic], cannot begin RESP
// or a text line, so one port serves both protocols. After it each side sends frames. The client's are requests, the
// server's are replies; a reply carries the id of its request and may come in any order.
//
// All integers are little-endian unless they are varints (encoding/binary's unsigned form).
package wire
