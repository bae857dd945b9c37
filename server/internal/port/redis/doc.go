// Package redis implements the Redis protocol on the client port: pipelining, transactions and builtin commands.
// docs/redis.md is the guide, and this comment is the reference.
//
// One goroutine serves each connection. conn.go reads commands, dispatch.go checks them, and pipeline.go runs them and replies.
// subscribe.go and push.go implement watches, and waiter.go blocking commands. listener.go delivers pub/sub messages (pubsub.go)
// and invalidations (tracking.go). members.go describes the emulation of Redis Cluster and Sentinel.
//
// # Sentinel and cluster mode
//
// Each healthy node reports itself as the master, under the name mymaster or the cluster ID. A client that is already
// connected to an unhealthy node may stay there. Nothing is delivered on Sentinel's channels, such as +switch-master,
// because a publisher could redirect clients. A program that detects its mode by probing must be told to use a single server.
//
// In cluster mode, libraries need these settings:
//
//   - go-redis: several Addrs. MaxRedirects: -1 disables resending. Shorten ClusterStateReloadInterval, or failover takes up to 60 s.
//   - rueidis: ClusterOption.PreferClusterShards, or the key redis.cluster. It does not resend.
//   - ioredis: new Cluster(nodes). retryDelayOnFailover: 0 disables resending.
//   - node-redis: createCluster. It does not resend, and failover takes 5 s.
//   - redis-py: RedisCluster. Version 7.4 resends unless you set retry. Version 4.3 needs redis.cluster, always resends,
//     and does not fail over.
//
// rueidis switches to cluster mode whenever CLUSTER SLOTS succeeds, and then panics on keys in different slots. So by default
// only the other libraries above get that command, and only ioredis gets CLUSTER INFO. Clients that send neither HELLO nor a
// library name get both. redis.cluster = true enables them and CLUSTER NODES for all clients.
//
// # Builtin commands
//
// With users, only HELLO, RESET and QUIT work before AUTH. CLIENT LIST, KILL and UNBLOCK cover only the user's own connections,
// except for the role admin, and the last two need the role write. Without a server.Invalidator, CLIENT TRACKING accepts only
// OPTIN, and invalidates every response immediately. WAIT's result holds for writes acknowledged since the voters last changed.
//
// # Limits
//
//   - A command over limits.command plus 4 KiB, or over 32 MiB, gets TOOLARGE. Too many large commands at once get OVERLOADED.
//   - An argument over 512 MiB, over 1,048,576 arguments, or an inline command over 64 KiB is a protocol error.
//   - A pipeline whose responses are not read is buffered up to limits.inflight_bytes per client, and twice that per node.
//   - A client that reads nothing for twice limits.request_timeout is disconnected.
//   - When a connection closes, its commands that are not yet in the log are dropped. Outside Linux, a node that was paused
//     still applies them.
//   - Each key on which commands block counts against limits.subscribers. After about six election timeouts without a leader,
//     a blocked command fails with CLUSTERDOWN. If it and the commands behind it exceed 64 KiB, it fails with TOOLARGE after
//     limits.request_timeout. A half-close counts as a disconnect.
package redis
