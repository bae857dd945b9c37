// Package load generates load and measures throughput and latency.
//
// In a closed loop, each client sends its next request after receiving a response. A stalled system then receives fewer requests,
// so the results understate latency (coordinated omission). In an open loop, requests are scheduled at a fixed rate and latency
// is measured from the scheduled time, so it includes stalls.
package load
