package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/connectraft/connect/bench/servers"
	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

type vote struct{ Name string }

// goMapTally is the README's state machine.
type goMapTally struct{ Votes map[string]int }

func newGoMapTally() *goMapTally { return &goMapTally{Votes: map[string]int{}} }

func (t *goMapTally) Apply(_ statemachine.Meta, v vote) (int, error) {
	pauses.observe()
	t.Votes[v.Name]++
	return t.Votes[v.Name], nil
}

func (t *goMapTally) Query(v vote) (int, error) { return t.Votes[v.Name], nil }

func (t *goMapTally) fill(_ statemachine.Meta, keys keyRange) (struct{}, error) {
	for name := range keys.names() {
		t.Votes[name] = 1
	}
	return struct{}{}, nil
}

func (t *goMapTally) inspect(query inspectArgs) (inspection, error) {
	return inspectState(query, t.Votes[query.Name], maps.All(t.Votes)), nil
}

// mapTally is the same state machine with a Map.
type mapTally struct{ Votes statemachine.Map[string, int] }

func newMapTally() *mapTally { return new(mapTally) }

func (t *mapTally) Apply(_ statemachine.Meta, v vote) (int, error) {
	pauses.observe()
	votes := t.Votes.At(v.Name) + 1
	t.Votes.Set(v.Name, votes)
	return votes, nil
}

func (t *mapTally) Query(v vote) (int, error) { return t.Votes.At(v.Name), nil }

func (t *mapTally) fill(_ statemachine.Meta, keys keyRange) (struct{}, error) {
	for name := range keys.names() {
		t.Votes.Set(name, 1)
	}
	return struct{}{}, nil
}

func (t *mapTally) inspect(query inspectArgs) (inspection, error) {
	return inspectState(query, t.Votes.At(query.Name), t.Votes.All()), nil
}

// The client calls all machines through these commands, because a call depends only on the name and the types.
var (
	fillCommand    = statemachine.Write("fill", (*goMapTally).fill)
	inspectCommand = statemachine.Read("inspect", (*goMapTally).inspect)
)

func serveConnect() {
	switch isGoMap := *systemName == "connect-gomap"; {
	case isGoMap && *hasPointers:
		server.Main(server.New(newGoMapElection, statemachine.Write("fill", (*goMapElection).fill),
			statemachine.Read("inspect", (*goMapElection).inspect)))
	case isGoMap:
		server.Main(server.New(newGoMapTally, fillCommand, inspectCommand))
	case *hasPointers:
		server.Main(server.New(newMapElection, statemachine.Write("fill", (*mapElection).fill),
			statemachine.Read("inspect", (*mapElection).inspect)))
	default:
		server.Main(server.New(newMapTally, statemachine.Write("fill", (*mapTally).fill), statemachine.Read("inspect", (*mapTally).inspect)))
	}
}

// noAutomaticSnapshots is a table of the cluster file, with thresholds that no run reaches.
const noAutomaticSnapshots = "[snapshot]\nentries = 1000000000\nbytes = \"16GiB\"\n"

type connectCluster struct {
	*client.Client
	tally *client.Machine[vote, int]
	nodes []servers.Node // in the order of their processes

	// hasLongPause is set by prepareSnapshot if a leader would transfer leadership before its snapshot.
	hasLongPause bool
}

func startConnect(ctx context.Context, group *servers.Group, binary string) (cluster, error) {
	nodes, err := group.StartNodes(ctx, binary, members, false, noAutomaticSnapshots, serveArgs()...)
	if err != nil {
		return nil, err
	}

	options := client.Options{Timeout: timeout}
	for _, n := range nodes {
		options.Addresses = append(options.Addresses, n.Client)
	}
	shared, err := client.Open(options)
	if err != nil {
		return nil, err
	}

	slices.SortFunc(nodes, func(a, b servers.Node) int { return a.ID - b.ID })
	return &connectCluster{Client: shared, tally: client.For[vote, int](shared), nodes: nodes}, nil
}

func (c *connectCluster) fill(ctx context.Context, keys keyRange) error {
	_, err := fillCommand.Call(ctx, c.Client, keys)
	return err
}

func (c *connectCluster) vote(ctx context.Context, name string) (int, error) {
	return c.tally.Apply(ctx, vote{name})
}

func (c *connectCluster) leader(ctx context.Context) (int, error) {
	for member, n := range c.nodes {
		var status struct{ Role string }
		if err := n.AdminClient().GetJSON(ctx, "/status", &status); err != nil {
			return 0, err
		}
		if status.Role == "leader" {
			return member, nil
		}
	}
	return 0, errors.New("no node leads")
}

// prepareSnapshot makes a follower take a snapshot of a Go map. The leader learns the length of the pause from it, as in a cluster
// that has run for a while, and decides by that whether to keep leadership during its own.
func (c *connectCluster) prepareSnapshot(ctx context.Context, member int) error {
	if *systemName != "connect-gomap" {
		return nil
	}
	follower := (member + 1) % members
	if err := c.requestSnapshot(ctx, follower); err != nil {
		return err
	}
	groups, err := c.groups(ctx)
	if err != nil {
		return err
	}

	settings := config.Default().Raft
	shortPause := time.Duration(settings.ElectionTicks) * settings.Tick / 4 // see internal/engine/raft/drive/blockingsnapshot.go
	c.hasLongPause = groups[follower].Standstill >= shortPause.Seconds()
	return nil
}

// snapshot fails if another member has written a snapshot too, because the systems would not have done the same work.
func (c *connectCluster) snapshot(ctx context.Context, member int) error {
	before, err := c.groups(ctx)
	if err != nil {
		return err
	}

	// A leader transfers leadership before a long pause. If the snapshot was requested, it first makes a follower take one, which
	// the explicit transfer avoids.
	if c.hasLongPause {
		if err := c.resign(ctx, member); err != nil {
			return err
		}
	}
	if err := c.requestSnapshot(ctx, member); err != nil {
		return err
	}

	after, err := c.groups(ctx)
	for i, group := range after {
		if i != member && group.SnapshotIndex != before[i].SnapshotIndex {
			return fmt.Errorf("member %d has written a snapshot that was not requested", i)
		}
	}
	return err
}

func (c *connectCluster) requestSnapshot(ctx context.Context, member int) error {
	return c.nodes[member].Post(ctx, "/v1/snapshots", `{"group":1}`, `{"index":`)
}

// groups returns each member's status of the group.
func (c *connectCluster) groups(ctx context.Context) (groups []admin.Group, _ error) {
	for i, n := range c.nodes {
		var status admin.Status
		if err := n.AdminClient().GetJSON(ctx, "/v1/status?group=1", &status); err != nil {
			return nil, err
		}
		if len(status.Groups) != 1 {
			return nil, fmt.Errorf("member %d does not report its group", i)
		}
		groups = append(groups, status.Groups[0])
	}
	return groups, nil
}

func (c *connectCluster) resign(ctx context.Context, member int) error {
	leader, err := c.leader(ctx)
	if err != nil || leader != member {
		return err
	}
	successor := c.nodes[(member+1)%members]
	return c.nodes[member].Post(ctx, "/v1/transfer", fmt.Sprintf(`{"group":1,"to":%d}`, successor.ID), `{"done":true`)
}

// inspect opens a new client, so that the time of a restart includes no backoff of an old connection.
func (c *connectCluster) inspect(ctx context.Context, member int, query inspectArgs) (_ inspection, err error) {
	n := c.nodes[member]
	if err := n.AdminClient().Ready(ctx); err != nil {
		return inspection{}, err
	}

	local, err := client.Open(client.Options{Addresses: []string{n.Client}, Timeout: timeout})
	if err != nil {
		return inspection{}, err
	}
	defer func() { err = errors.Join(err, local.Close()) }()
	return inspectCommand.Call(ctx, local.Group(1).At(client.Stale(0)), query)
}
