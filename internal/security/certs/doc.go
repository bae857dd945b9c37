// Package certs has the certificates of a cluster: what they say about their holders, how a node reads its own and
// reads them again when they change, and how `connect cert` makes them.
package certs
