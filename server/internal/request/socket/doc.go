// Package socket has what the ports of a server need of the network, whatever their protocols: listeners that follow a
// host name, read buffers with a shared memory budget, writes to slow readers, an HTTP server with limits, and the limit
// of open files. It knows nothing of nodes and commands.
package socket
