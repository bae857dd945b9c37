// Package hashicorp configures the hashicorp/raft nodes of all studies, with raft-wal as the log store.
package hashicorp

import (
	"errors"
	"net"
	"os"
	"strconv"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
)

const transportTimeout = 10 * time.Second

// Start starts or restarts the node that advertises addresses[index]. It is tuned for the benchmarks, with larger appends than the
// default and batched apply, and takes a snapshot only on request.
func Start(directory, listen string, addresses []string, index int, fsm raft.FSM) (*raft.Raft, error) {
	var members []raft.Server
	for i, address := range addresses {
		members = append(members, raft.Server{ID: raft.ServerID(strconv.Itoa(i)), Address: raft.ServerAddress(address)})
	}
	self := members[index]

	if err := os.MkdirAll(directory, 0o755); err != nil {
		return nil, err
	}
	logger := hclog.NewNullLogger()
	log, err := wal.Open(directory, wal.WithLogger(logger))
	if err != nil {
		return nil, err
	}
	cached, err := raft.NewLogCache(2048, log)
	if err != nil {
		return nil, err
	}
	advertised, err := net.ResolveTCPAddr("tcp", string(self.Address))
	if err != nil {
		return nil, err
	}
	transport, err := raft.NewTCPTransportWithLogger(listen, advertised, 3, transportTimeout, logger)
	if err != nil {
		return nil, err
	}

	config := raft.DefaultConfig()
	config.LocalID = self.ID
	config.Logger = logger
	config.NoLegacyTelemetry = true
	config.MaxAppendEntries = 1024
	config.BatchApplyCh = true
	config.SnapshotThreshold = 1 << 40
	snapshots, err := raft.NewFileSnapshotStoreWithLogger(directory, 2, logger)
	if err != nil {
		return nil, err
	}

	membership := raft.Configuration{Servers: members}
	err = raft.BootstrapCluster(config, cached, log, snapshots, transport, membership)
	if err != nil && !errors.Is(err, raft.ErrCantBootstrap) { // A restarted node has its membership already.
		return nil, err
	}
	return raft.NewRaft(config, fsm, cached, log, snapshots, transport)
}
