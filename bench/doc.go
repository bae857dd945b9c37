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
// # Publishing
//
// -update rewrites the tables of the measured studies. Name the pages that show them, or all three for every study:
//
//	go run . -all -duration 2s -update ../docs/benchmarks.md,../docs/benchmarks/results.md,../README.md
//
// Each table states its commit, and its machine if that is not the page's. -all also replaces the page's machine. -update rejects
// results from a tree with uncommitted changes or from a single run, and a headline ratio from fewer than seven runs. Afterwards, edit
// "Where peers lead" and the output of ./systems/tables by hand.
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
