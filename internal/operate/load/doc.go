// Package load puts a load on a system and measures how it answers.
//
// In a closed loop each client sends its next request when it has an answer, so a system that stalls gets less to
// do, and its latencies look better than its users find them. In an open loop requests are due at a fixed rate. Their
// latency counts from the moment when they were due, so those that had to wait for a stall show how long it was.
package load
