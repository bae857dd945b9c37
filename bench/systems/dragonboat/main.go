// Dragonboat runs three NodeHosts of dragonboat v4 in one process. They communicate over TCP and fsync their logs.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"path/filepath"
	"strconv"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/client"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/logger"
	"github.com/lni/dragonboat/v4/plugin/tan"
	"github.com/lni/dragonboat/v4/statemachine"
	"golang.org/x/sync/errgroup"

	"github.com/connectraft/connect/bench/servers"
	"github.com/connectraft/connect/bench/state"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load"
)

// The defaults come from single runs of 1.5 s with 256 writers on two cores. Tune them again on a larger machine.
//
//	groups  writes/s with the defaults  alternatives
//	1       61,000                      tan 60,000; tan with 4 MiB buffers 65,000; 4 MiB buffers 50,000
//	24      24,000                      2 workers of each kind 23,000; 16 of each 7,700; tan 9,300; tan with 16 step workers 6,700
//	100     10,300                      2 step workers 9,500; 4 apply workers 8,900; 4 MiB buffers 8,900
//	1,000   1,800                       a heartbeat every 3 ticks 850
var (
	groups         = flag.Int("groups", 1, "how many groups share the keys")
	store          = flag.String("store", "pebble", "the log store: pebble or tan")
	stepWorkers    = flag.Uint64("step-workers", 1, "step workers per node, each with its own Pebble instance")
	applyWorkers   = flag.Uint64("apply-workers", 1, "apply workers per node")
	heartbeatTicks = flag.Uint64("heartbeat", 1, "ticks of 100 ms between heartbeats")
	bufferMiB      = flag.Uint64("buffer", 128, "the size of the log store's write buffers in MiB")
)

func main() {
	for _, name := range []string{"config", "dragonboat", "logdb", "pebblekv", "raft", "raftpb", "registry", "rsm", "tan", "transport"} {
		logger.GetLogger(name).SetLevel(logger.CRITICAL)
	}
	trial.Main(open)
}

const requestTimeout = 10 * time.Second

// cluster has a replica of every group on each host. Host and group IDs are the slice indexes plus 1.
type cluster struct {
	hosts  []*dragonboat.NodeHost
	groups []group
	states state.Groups
}

// group sends requests directly to the leader of one Raft group.
type group struct {
	leader *dragonboat.NodeHost
	// session is a no-op session: the other libraries do not deduplicate commands either.
	session *client.Session
}

func open(ctx context.Context, directory string) (trial.System, error) {
	listen, addresses, err := servers.InProcessAddresses(3)
	if err != nil {
		return nil, err
	}
	c := &cluster{groups: make([]group, *groups), states: make(state.Groups, *groups)}
	members := make(map[uint64]dragonboat.Target)
	for i, address := range addresses {
		host, err := newHost(filepath.Join(directory, strconv.Itoa(i)), listen[i], address)
		if err != nil {
			return nil, errors.Join(err, c.Close())
		}
		c.hosts = append(c.hosts, host)
		members[uint64(i+1)] = address
	}
	for i := range c.groups {
		if err := c.startGroup(i, members); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	if err := trial.Await(ctx, "no leader", c.findLeaders); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// newHost starts a node that ticks every 100 ms, as Connect does by default.
func newHost(directory, listen, address string) (*dragonboat.NodeHost, error) {
	expert := config.GetDefaultExpertConfig()
	expert.Engine.ExecShards = *stepWorkers
	expert.Engine.ApplyShards = *applyWorkers
	expert.LogDB.Shards = *stepWorkers
	expert.LogDB.KVWriteBufferSize = *bufferMiB << 20
	switch *store {
	case "pebble": // This is dragonboat's default.
	case "tan": // Each group has its own files. The module does not export the multiplexed variant.
		expert.LogDBFactory = tan.Factory
	default:
		return nil, fmt.Errorf("-store %s: want pebble or tan", *store)
	}
	return dragonboat.NewNodeHost(config.NodeHostConfig{NodeHostDir: directory, RaftAddress: address, RTTMillisecond: 100,
		ListenAddress: listen, Expert: expert})
}

// startGroup starts the replicas of a group with Connect's default election settings. Snapshots are off by default.
func (c *cluster) startGroup(index int, members map[uint64]dragonboat.Target) error {
	var starting errgroup.Group
	for i, host := range c.hosts {
		replica := config.Config{ShardID: uint64(index + 1), ReplicaID: uint64(i + 1), ElectionRTT: 10, HeartbeatRTT: *heartbeatTicks,
			CheckQuorum: true, PreVote: true}
		newMachine := func(_, _ uint64) statemachine.IStateMachine { return machine{&c.states[index][i]} }
		starting.Go(func() error { return host.StartReplica(members, false, newMachine, replica) })
	}
	return starting.Wait()
}

// findLeaders records the leader of every group, and fails if a group has none.
func (c *cluster) findLeaders(context.Context) error {
	for i := range c.groups {
		id := uint64(i + 1)
		leader, _, known, err := c.hosts[0].GetLeaderID(id)
		if err != nil {
			return err
		}
		if !known {
			return fmt.Errorf("group %d has not finished its election", id)
		}
		host := c.hosts[leader-1]
		c.groups[i] = group{leader: host, session: host.GetNoOPSession(id)}
	}
	return nil
}

func (c *cluster) Dial(context.Context, int) (load.Conn, error) {
	return &trial.Caller{Do: func(_ context.Context, r load.Request) error { return c.groups[r.Key%len(c.groups)].do(r) }}, nil
}

// do uses the asynchronous API, because SyncPropose and SyncRead would cost a context with a timer for each request.
func (g group) do(r load.Request) (err error) {
	var request *dragonboat.RequestState
	if r.IsRead {
		request, err = g.leader.ReadIndex(g.session.ShardID, requestTimeout)
	} else {
		request, err = g.leader.Propose(g.session, state.Command(r), requestTimeout)
	}
	if err != nil {
		return err
	}
	defer request.Release()
	if result := <-request.AppliedC(); !result.Completed() {
		return fmt.Errorf("the request did not complete (timeout: %t, dropped: %t)", result.Timeout(), result.Dropped())
	}
	if r.IsRead {
		_, err = g.leader.ReadLocalNode(request, r.Key)
	}
	return err
}

func (c *cluster) Check(ctx context.Context, written uint64) error {
	return c.states.Compare(ctx, written)
}

func (c *cluster) Close() error {
	for _, host := range c.hosts {
		host.Close()
	}
	return nil
}

// machine adapts a state to statemachine.IStateMachine.
type machine struct{ state *state.State }

func (m machine) Update(entry statemachine.Entry) (statemachine.Result, error) {
	m.state.Apply(entry.Cmd)
	return statemachine.Result{}, nil
}

func (m machine) Lookup(key any) (any, error) { return m.state.Get(key.(int)), nil }

func (m machine) SaveSnapshot(io.Writer, statemachine.ISnapshotFileCollection, <-chan struct{}) error {
	return errors.ErrUnsupported
}

func (m machine) RecoverFromSnapshot(io.Reader, []statemachine.SnapshotFile, <-chan struct{}) error {
	return errors.ErrUnsupported
}

func (m machine) Close() error { return nil }
