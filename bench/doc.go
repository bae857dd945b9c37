// Bench runs the same workloads on Connect and on other systems, and writes the results as tables, charts and JSON.
// docs/benchmarks.md describes the method, and docs/benchmarks/results.md has the results.
//
//	go run . -quick
//
// It runs the comparison (-compare), or the studies that flags name. The flags of studies can be combined, and -help lists them.
// With -shards, -overload, -recovery, -snapshots, -storage or -watch it measures Connect alone. Some studies scale -duration and
// -repetitions: -disk makes five runs, five times as long.
//
// # Requirements
//
// The directory of -dir must be on a real disk.
//
//   - -all needs Linux, redis-server, the programs of -interfaces, and permission to create cgroups. It takes over two hours.
//   - -interfaces needs etcd, etcdctl and nats-server 2.10 or later in PATH, unless -systems omits them. Its systems are connect-typed,
//     etcd, bare and nats. -rows '[^)]$' selects the rows of the default configuration.
//   - -growth needs Linux, and about 5 GB of memory at 10 million keys. Its systems are connect-typed and hashicorp.
//   - -storage needs five times the state's size on disk.
//   - -snapshots needs three times the state's size in memory, and seven times on disk.
//   - -disk needs a state of at least 1 GB for etcd, which sends a snapshot only after a million keys. With less, the join can time out.
//
// # Details of the studies
//
// -compare: dragonboat was tuned on two cores. More workers were slower, and Tan was similar to Pebble
// with one group and slower with 24. The module does not export multiplexed Tan.
//
// -failover: each cluster's leader fails ten times, and recovers fully in between. A stop lasts at least
// 1.5 s, and the clients have connected at least 300 ms before it. An attempt does not wait for earlier
// ones. The pause ends when:
//
//   - a write or a read succeeds. Go clients know all nodes. HTTP and Redis clients use a surviving node;
//   - a watch that ran on the leader delivers a write that another client made after the failure;
//   - a read shows that a timer has fired, which was due 10 ms after the failure;
//   - a read shows the result of an effect that the leader had left unfinished;
//   - every shard has accepted a write. The node that leads the most groups fails.
//
// WAL segments are 4 MiB with shards, and in -faults, which runs four clusters at a time.
//
// -growth: each server's GOMEMLIMIT is 256 MiB plus 192 bytes per key, or 384 with pointers. That is
// about three times the Go map's data, as the manual advises. Memory is that of the member in step 3.
// The saved results also have the CPU time.
//
//  1. Commands fill the state in key order. With a Go map, a Connect follower then takes a snapshot,
//     from which the leader learns the pause.
//  2. Clients vote for uniformly random names. This is the steady load, without snapshots.
//  3. The load continues while the leader alone takes one snapshot, until it has applied its backlog,
//     and for another 0.8 s. The snapshot rows and the member's pause cover this step, and the clients'
//     pause also step 2. If it expects a long pause, Connect's leader first transfers leadership.
//  4. That member is killed as a follower, and restarted without load. The time runs until it has applied
//     the last write. Its files are in the page cache, and it replays the writes since the snapshot.
//  5. The run counts only if its number of keys and a checksum of all names and counts then match the
//     acknowledged writes.
//
// In both systems, the clients share a TCP connection to the leader. hashicorp/raft has no client
// protocol, so its servers use net/rpc with batched socket writes. They have the comparison's settings
// and the library's file snapshot store. Their Snapshot copies the map's entries into a slice, and
// Persist writes them in the background, unsorted and in a binary format. Restore allocates the map at
// its final size.
//
// -snapshots and -recovery have no published figures, so -all omits them. In -snapshots, clients write to
// a Map in memory at a fixed rate, so a pause counts for every write that it delays. A plain loop then
// appends and fsyncs the same writes, to show the host's own pauses.
//
// -recovery restarts one node from a log that is not in the page cache. "open" is the time until the log
// is verified and indexed, and "complete" until it is applied. For comparison, "read" only reads the
// files, and "apply" only runs the state machine.
//
// -storage:
//
//  1. The node fills the Map in key order, and then serves reads and writes of uniformly random keys.
//  2. A second node joins as a learner, receives the state, and is stopped.
//  3. The first node is killed twice under write load. The time runs from starting the process until
//     /readyz succeeds, and includes an election. Before the second start, the node's files are evicted
//     from the page cache.
//  4. Clients write to 10,000 cached keys, first alone and then while others read random keys. Finally,
//     they write to random keys.
//
// -disk: both systems take 1,000 writes/s to random keys during some joins, and without one: after the
// first learner has been killed, and a warm-up of 3 s. Connect's file must shrink to three times the
// data. Learners' files are deleted only at the end, so the rows with 4 KiB follow the deletion of
// several gigabytes.
//
// -interfaces: all clients use the leader. The command also prints the results with idempotency keys,
// TLS, on-disk storage and 24 shards, and for 30,000 rows.
//
//   - HTTP: etcd is called through its JSON gateway, and stores rows without parsing them. net/http is
//     one process that runs the same methods with encoding/json. Pages and large commands have one client.
//   - Feeds: each consumer has a connection, and receives 100 events per second. A delay starts when the
//     write is sent. The catch-up reads 100,000 events. Connect sends event streams, except to the Go
//     client, which decodes each event. The writers store other rows over HTTP. NATS JetStream has three
//     replicas, an fsync for each write, and push consumers without acknowledgements.
//   - Waiters: workers wait for jobs, and each job is taken by one. The CPU time is the leader's.
//   - Locks: each client has a connection, and releases the lock as soon as it holds it. Connect runs
//     example/lock with Hold, and etcd concurrency.Mutex with one session per client.
//   - Commands: connect state and etcdctl get print all rows. -replay loads the same state once.
//
// # Publishing
//
// -update rewrites the tables of the measured studies. Name the pages that show them, or all three for every study:
//
//	go run . -all -duration 2s -update ../docs/benchmarks.md,../docs/benchmarks/results.md,../README.md
//
// Each table states its commit, and its machine if that is not the page's. -all also replaces the page's machine. -update rejects
// results from a tree with uncommitted changes or from a single run, and a headline ratio from fewer than seven runs. Afterwards, edit
// "Where peers lead" by hand.
//
// The results are saved after each repetition, so -from can also render those of an interrupted run.
//
// # Comparing two commits
//
//	go run . -paired main,. -systems connect-resp -rows '^write, 64' -repetitions 30 -duration 2s
//
// -paired runs one cluster per commit, alternates the load between them in slices of 100 ms, and suspends the idle one. It reports the
// ratios of throughput and of CPU time per operation, with 95 % confidence intervals. CPU time covers the servers, or a library with its
// load generator. Both commits use the working tree's harness and dependency versions.
//
// The slices of one cluster are correlated, so each repetition starts new clusters and counts as one sample. Compare a commit with
// itself to see how many repetitions your machine needs.
//
// The mode is imprecise for rows whose latency is near the length of a slice, such as 1,000 groups. It also understates large writes on
// disk: staggered commits follow the wall clock, so a cluster that is suspended half of the time makes more of them per write.
//
// # Profiling
//
// With -profile, each row runs twice more: for CPU profiles, and for execution traces. This covers the comparison, -groups, -delays, and
// the fixed-rate writes of -disk. The files named main describe the load generator, which also runs the nodes of a library. Connect's
// servers add leader and follower. Each repetition replaces the files.
//
//	go run . -systems bound,connect,connect-native -rows '^write, 1 client' -repetitions 1 -profile profiles
//	go tool pprof -top profiles/connect-native/write-1-client.leader.profile
//	go tool trace profiles/connect/write-1-client.main.trace
//
// Count goroutine wake-ups in these traces, and system calls with the syscalls tracepoints of perf stat. A write takes four peer
// messages: two appends, which also carry the previous commit index, and two acknowledgements.
//
// On a follower, the peer reader wakes the event loop, which wakes the log writer and the apply stage. The log writer sends the
// acknowledgement. On the leader, the client reader wakes the connection's waiter and the event loop, which sends the appends and wakes
// the log writer. The log writer and the first acknowledgement each wake the loop again. The response then passes from the apply stage
// to the waiter, and to the connection's writer. These handoffs to the event loop make concurrent reads cheaper.
//
// A profile also shows the Go runtime's monitor thread, which polls during each fsync, and the WAL's superblocks, which detect a lost
// log tail.
//
// # Go benchmarks
//
// These run in the repository's root, and have no published figures:
//
//	go test ./internal/test/processes -run XXX -bench Once                  # exactly-once writes against AtMostOnce
//	go test ./internal/engine/raft/apply -run XXX -bench SessionTable              # memory per session
//	go test ./node -run XXX -bench IdleGroups                               # CPU time and memory of idle groups
//	go test ./server -run XXX -bench Feed -benchtime 5x                     # catch-up, and writes with 1,000 consumers
//	go test ./server -run XXX -bench Tenant -benchtime 20x                  # an effect's delay while another tenant's endpoints hang
//	go test ./server -run XXX -bench FailingKey -benchtime 20x              # other keys, with 50,000 items behind a failing one
//	go test ./server/tracing -run XXX -bench Sampling -benchtime 50x        # 1 % sampling against no tracing
//	go test ./example/stock/stock -run XXX -bench Service -benchtime 50000x # a million items on disk against in memory
//	go test ./example/lock/lock -run XXX -bench Renewal -benchtime 20x      # a renewal of one of 10,000 leases against a plain write
//	go test ./example/kv -run XXX -bench Script                             # time and memory of Lua scripts
//
// In this directory, "go run ./systems/tables" measures atomic writes, tables against go-memdb, and
// the backfill of an index.
//
// These measure the write latency, the memory and the restart time of large states:
//
//	go test ./example/kv -run XXX -bench Snapshot -benchtime 1x -kv.state=1024
//	go test ./example/kv -run XXX -bench PeakMemory -benchtime 1x -kv.state=120 -kv.limit=256
//	go test ./internal/test/processes -run 'TestLargeState$' -v -stock.gigabytes=10
//
// This one runs each Redis command with ten times the data and arguments. It fails if the cost grows over four times faster than Redis's
// complexity allows:
//
//	go test ./example/kv -run XXX -bench Growth -benchtime 20x
package main
