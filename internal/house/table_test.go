package house_test

// edge lets one package import another, and says why.
type edge struct{ from, to, reason string }

// edges is the table of imports within the module. An import that is not here fails the test; add
// it only if the reason is one that you would defend in a review. Imports of tests are not held
// against it.
//
// At the bottom, without a line of their own, are the packages that import nothing of the module:
// internal/admin, internal/balance, internal/children, internal/clocks, internal/load, internal/logqueue,
// internal/deadline, internal/page, internal/porttest, internal/memnet, internal/disktest, internal/codec, internal/positions,
// internal/dial, internal/resp, internal/vfs and internal/waittest.
func edges() []edge {
	return []edge{
		{"config", "internal/positions", "a problem of the file names its line"},
		{"internal/access", "internal/positions", "a problem of the file names its line"},
		{"internal/access", "internal/vfs", "one place knows how a name is made durable"},
		{"internal/access", "config", "what is wrong with a file is told in one form"},

		{"internal/typed", "internal/value", "arguments and answers are values"},
		{"internal/typed", "internal/codec", "a command begins with its name"},
		{"internal/typed", "internal/block", "the answers of a transaction are compared by their parts"},
		{"internal/block", "internal/codec", "a transaction is read from bytes"},
		{"statemachine", "internal/block", "a machine carries out a transaction"},
		{"statemachine", "internal/typed", "a declared command is encoded"},
		{"statemachine", "internal/value", "a state without methods of its own is written whole"},

		{"statemachine/bolt", "statemachine", "a state in bbolt is a machine"},
		{"statemachine/bolt", "internal/vfs", "one place knows how a name is made durable"},

		{"wal", "internal/vfs", "the log is tested on a file system that crashes on purpose"},

		{"snap", "internal/vfs", "one place knows how a name is made durable"},

		{"internal/generation", "internal/vfs", "one place knows how a name is made durable"},
		{"transport", "internal/generation", "nodes of another generation are refused"},
		{"node", "internal/generation", "a data directory belongs to a generation of the cluster"},

		{"internal/apply", "statemachine", "the apply stage applies commands to machines"},
		{"internal/apply", "internal/replica", "the apply stage reads packed entries"},

		{"internal/apply", "internal/codec", "what is replicated is read from bytes"},
		{"internal/replica", "internal/codec", "a leader's history is read from bytes"},
		{"internal/wire", "internal/codec", "frames are read from bytes"},
		{"internal/drive", "internal/codec", "frames are read from bytes"},
		{"internal/drive", "wal", "the log writer's batches are made of updates of the log"},
		{"internal/drive", "snap", "snapshots are told apart by their manifests"},
		{"internal/drive", "transport", "frames have kinds"},
		{"internal/drive", "internal/replica", "the driver calls the cores"},
		{"internal/drive", "internal/apply", "the driver gives entries to the apply stages"},
		{"internal/drive", "statemachine", "a damaged state on disk is an error of its own"},
		{"internal/drive", "internal/clocks", "the time that passes is told to the driver"},

		{"internal/sim", "internal/drive", "the driver that ships is simulated"},
		{"internal/sim", "internal/apply", "with its apply stages"},
		{"internal/sim", "internal/replica", "with its cores"},
		{"internal/sim", "internal/clocks", "in virtual time"},
		{"internal/sim", "internal/vfs", "on disks in memory"},
		{"internal/sim", "wal", "over the real log"},
		{"internal/sim", "snap", "snapshots have the manifests of files"},
		{"internal/sim", "transport", "with the real encodings of frames"},
		{"internal/sim", "statemachine", "around state machines"},
		{"statemachine/smtest", "internal/sim", "a state machine goes through the simulation"},
		{"statemachine/smtest", "internal/waittest", "a slow machine fails no test"},
		{"statemachine/smtest", "internal/disktest", "a slow disk elects leaders too"},

		{"config", "internal/certs", "a certificate that others would refuse is a mistake of the configuration"},
		{"server", "internal/certs", "the listeners speak TLS"},
		{"cmd/connect", "internal/certs", "the command line makes certificates, and shows its own"},
		{"transport", "internal/certs", "a peer proves with a certificate who it is"},
		{"node", "internal/drive", "the node gives the driver goroutines, a disk and sockets"},
		{"node", "internal/typed", "the text of an error is no part of what replicas compare"},
		{"node", "wal", "the node opens the log"},
		{"node", "snap", "the node cuts and loads snapshots"},
		{"node", "transport", "the node sends and receives raft messages"},
		{"node", "internal/replica", "the node carries the effects of the cores"},
		{"node", "internal/apply", "the node drives the apply stages"},
		{"node", "internal/clocks", "the node keeps time although clocks are wrong"},
		{"node", "internal/vfs", "the node locks its directory and hands the file system to the log"},
		{"node", "internal/logqueue", "whoever reads the log must not hold up an event loop"},
		{"node", "statemachine", "the node applies commands to machines"},

		{"server", "internal/balance", "a server takes over the leaderships that it should have"},
		{"server", "internal/access", "clients and operators do what their roles allow"},
		{"server", "config", "a server is opened from a configuration"},
		{"server", "node", "a server is a node with listeners"},
		{"server", "statemachine", "a service is made of a typed machine"},
		{"server", "internal/resp", "clients speak the protocol of Redis"},
		{"server", "internal/block", "a transaction is one command of the log"},
		{"server", "internal/typed", "typed commands come in several forms"},
		{"server", "internal/value", "answers are shown as JSON and in RESP"},
		{"server", "internal/wire", "server and client meet in the frames alone"},
		{"server", "internal/replay", "a program shows what its state was"},
		{"internal/replay", "internal/apply", "the very stage of a node"},
		{"internal/replay", "internal/vfs", "the log is read through a file system, here the real one"},
		{"internal/replay", "snap", "a replay begins with a snapshot"},
		{"internal/replay", "statemachine", "the machine that entries are applied to"},
		{"internal/replay", "wal", "what is replayed"},
		{"internal/recovery", "wal", "a survivor goes on with its log"},
		{"internal/recovery", "snap", "a log goes on from a snapshot"},
		{"internal/recovery", "statemachine/bolt", "or from a state on disk"},
		{"internal/recovery", "internal/apply", "whose records tell where it stands"},
		{"internal/recovery", "internal/replica", "the members change as they do on a replica"},
		{"internal/recovery", "internal/generation", "a recovered cluster is of a new generation"},
		{"internal/recovery", "internal/vfs", "one place knows how a name is made durable"},
		{"cmd/connect", "internal/recovery", "the command line lets a cluster go on without its majority"},

		{"server", "internal/backup", "the admin listener sends backups"},
		{"cmd/connect", "internal/backup", "the command line takes and verifies backups"},
		{"cmd/connect", "internal/restore", "the command line begins clusters from backups"},
		{"cmd/connect", "internal/generation", "a restored cluster is of a new generation"},
		{"internal/restore", "internal/backup", "what is restored"},
		{"internal/restore", "internal/apply", "a snapshot gets the members of the new cluster"},
		{"internal/restore", "internal/generation", "a restored cluster is of a new generation"},
		{"internal/restore", "internal/vfs", "one place knows how a name is made durable"},
		{"internal/restore", "snap", "a member begins with a snapshot"},
		{"internal/restore", "wal", "and with the log after it"},
		{"client", "statemachine", "a client carries typed commands"},
		{"client", "internal/wire", "server and client meet in the frames alone"},
		{"client", "internal/dial", "TLS is spoken over the dialer of the options"},
		{"server", "internal/dial", "TLS is spoken over the dialer of the options"},
		{"internal/overview", "internal/dial", "members are asked over TLS"},
		{"internal/nettest", "internal/dial", "a test gives its dialer to clients and servers"},
		{"internal/nettest", "internal/memnet", "a test on the virtual clock has a network in memory"},
		{"internal/nettest", "internal/porttest", "any other test has ports of loopback"},
		{"client", "internal/deadline", "a request needs no timer of its own"},
		{"server", "internal/deadline", "a request needs no timer of its own"},
		{"server", "internal/logqueue", "whoever reads the log must not hold up a client"},
		{"server", "internal/admin", "the admin listener and the command line meet in its JSON alone"},
		{"cmd/connect", "internal/admin", "the admin listener and the command line meet in its JSON"},
		{"cmd/connect", "internal/access", "the command line changes the file of users"},

		{"internal/overview", "internal/admin", "what members say is put together"},
		{"cmd/connect", "internal/overview", "the command line and the page say the same"},
		{"server", "internal/overview", "the command line and the page say the same"},
		{"server", "internal/page", "the admin port has a page"},
		{"cmd/connect", "internal/children", "the nodes of connect dev end with it"},
		{"cmd/connect", "config", "the command line checks and prints configurations"},
		{"cmd/connect", "wal", "the command line shows and verifies logs"},
		{"cmd/connect", "transport", "the command line tells the version of the protocol between nodes"},
		{"cmd/connect", "internal/wire", "and of that of clients"},
		{"cmd/connect", "internal/vfs", "the log is read through a file system, here the real one"},
		{"cmd/connect", "client", "the command line talks to a cluster like any client"},

		{"cmd/connect", "internal/load", "a load is put on a cluster"},
		{"cmd/connect", "internal/load/caller", "a load is put on a cluster"},
		{"internal/load/caller", "internal/load", "a service is put under load"},
		{"internal/load/caller", "internal/resp", "requests are written in the protocol of Redis"},
		{"internal/load/caller", "client", "a load uses the client that users have"},
		{"internal/load/caller", "statemachine", "a client carries typed commands"},

		{"internal/torture", "client", "half of the clients under torture use the one that users have"},
		{"internal/torture", "internal/admin", "who the members are is asked as the command line does"},
		{"internal/torture", "internal/wire", "a client sends again what package client would not"},
		{"internal/torture", "internal/children", "nodes end with the torture"},
		{"internal/proctest", "internal/children", "nodes end with a test that is killed"},
		{"internal/proctest", "internal/waittest", "a slow machine fails no test"},
		{"internal/proctest", "internal/porttest", "nobody takes the port of a killed node"},
		{"internal/torture/accidents", "internal/torture", "both end with the same verdicts"},
		{"internal/torture/accidents", "internal/admin", "who the members are is asked as the command line does"},
		{"internal/torture/accidents", "internal/children", "nodes end with the torture"},
		{"internal/torture/accidents", "internal/disktest", "a slow disk elects leaders too"},
		{"internal/cmd/torture", "internal/torture", "a program is made of its package"},
		{"internal/cmd/torture", "internal/torture/accidents", "a program is made of its package"},

		{"statemachine/smtest", "statemachine", "it tests state machines"},
		{"statemachine/smtest", "server", "it starts clusters of a service"},
		{"statemachine/smtest", "config", "it starts clusters of a service"},
		{"statemachine/smtest", "node", "it starts clusters of a service"},
		{"statemachine/smtest", "client", "tests call the service of a cluster"},

		{"example/seats/seats", "statemachine", "commands are declared with nothing else"},
		{"example/seats", "example/seats/seats", "a program serves its commands"},
		{"example/seats", "server", "an example is a complete program"},
		{"example/stock/stock", "statemachine", "commands are declared with nothing else"},
		{"example/stock", "example/stock/stock", "a program serves its commands"},
		{"example/stock", "statemachine/bolt", "the state is in bbolt"},
		{"example/stock", "server", "an example is a complete program"},
		{"example/lock/lock", "statemachine", "commands are declared with nothing else"},
		{"example/lock", "example/lock/lock", "a program serves its commands"},
		{"example/lock", "server", "an example is a complete program"},
		{"example/counter", "server", "an example is a complete program"},
		{"example/counter", "statemachine", "an example implements a machine"},
		{"example/kv", "server", "an example is a complete program"},
		{"example/kv", "statemachine", "an example implements a machine"},
	}
}

// dependencies are the modules of others that non-test sources may use, with the packages that may
// and why these do not do it themselves.
func dependencies() []dependency {
	return []dependency{
		{"go.etcd.io/raft/v3", "the protocol",
			[]string{"internal/apply", "internal/drive", "internal/recovery", "internal/replay", "internal/replica", "internal/restore", "internal/sim", "node", "snap", "transport", "wal"}},
		{"google.golang.org/protobuf", "the encoding of raft's types",
			[]string{"internal/apply", "internal/drive", "internal/recovery", "internal/replica", "internal/sim", "node", "snap", "transport", "wal"}},
		{"go.etcd.io/bbolt", "snapshots, and states on disk", []string{"example/stock/stock", "snap", "statemachine/bolt"}},
		{"github.com/BurntSushi/toml", "the syntax of the configuration", []string{"config", "internal/access"}},
		{"github.com/tidwall/btree", "a copy of a large state at no cost", []string{"example/kv", "statemachine"}},
		{"github.com/tidwall/redcon", "the syntax of RESP", []string{"client"}},
		{"github.com/prometheus/client_golang", "metrics", []string{"server"}},
		{"golang.org/x/sync", "groups of goroutines", []string{"client", "node", "server", "transport"}},
		{"golang.org/x/sys", "calls of the operating system that os does not have",
			[]string{"internal/proctest", "internal/vfs", "server"}},
		{"github.com/spf13/cobra", "the command line", []string{"cmd/connect"}},
		{"golang.org/x/term", "a terminal that does not show a password", []string{"cmd/connect"}},
		{"github.com/anishathalye/porcupine", "the search for an order that explains a history",
			[]string{"internal/sim", "internal/torture"}},
	}
}

type dependency struct {
	module, reason string
	users          []string
}
