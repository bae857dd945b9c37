// Package socket provides protocol-independent networking for a server's ports: listeners that re-resolve their host name, read
// buffers with a shared memory budget, writes to slow clients, an HTTP server with resource limits, and the open file limit.
package socket
