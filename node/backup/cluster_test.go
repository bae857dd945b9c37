package backup_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/disktest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/node/backup"
	"github.com/connectraft/connect/statemachine"
)

func TestMain(m *testing.M) {
	disktest.PreferMemory()
	m.Run()
}

// cluster runs nodes with real files, on a virtual clock and network. A member ID keeps its address across restores.
type cluster struct {
	*testing.T
	ctx        context.Context
	dir        string
	addresses  map[uint64]string
	nodes      map[uint64]*node.Node
	newMachine func() (statemachine.Machine, error)
}

func withCluster(t *testing.T, test func(c *cluster)) {
	nettest.Virtual(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		c := &cluster{T: t, ctx: ctx, dir: t.TempDir(), addresses: map[uint64]string{}, nodes: map[uint64]*node.Node{},
			newMachine: func() (statemachine.Machine, error) { return new(counter), nil }}
		defer c.stop()
		test(c)
	})
}

func (c *cluster) ok(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *cluster) wantError(err error, text string) {
	c.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		c.Errorf("got %v, want an error with %q", err, text)
	}
}

func (c *cluster) member(id uint64) node.Member {
	if c.addresses[id] == "" {
		c.addresses[id] = nettest.Address(c.T)
	}
	return node.Member{ID: id, Address: c.addresses[id]}
}

func (c *cluster) options(id uint64) node.Options {
	return node.Options{ClusterID: "test", ID: id, Dir: filepath.Join(c.dir, fmt.Sprint(id)), Join: id > 1,
		Members: []node.Member{c.member(id)}, SegmentBytes: 128 << 10, PeerDial: nettest.Network(c.T).Dial,
		Logger:   slog.New(slog.NewTextHandler(c.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})),
		Machines: func(uint64) (statemachine.Machine, error) { return c.newMachine() }}
}

// start opens a node, and passes the groups to StartGroup.
func (c *cluster) start(o node.Options, groups ...uint64) *node.Node {
	c.Helper()
	o.PeerListener = nettest.ListenAt(c.T, c.addresses[o.ID])
	n, err := node.Open(o)
	c.ok(err)
	c.nodes[o.ID] = n

	for _, id := range groups {
		machine, err := c.newMachine()
		c.ok(err)
		_, err = n.StartGroup(id, machine)
		c.ok(err)
	}
	return n
}

func (c *cluster) stop() {
	for _, n := range c.nodes {
		c.ok(n.Close())
	}
	clear(c.nodes)
}

// group waits until a group is ready on a node.
func (c *cluster) group(member, id uint64) *node.Group {
	c.Helper()
	for c.nodes[member].Group(id) == nil {
		c.ok(c.ctx.Err())
		time.Sleep(time.Millisecond)
	}
	g := c.nodes[member].Group(id)
	c.ok(g.WaitReady(c.ctx))
	return g
}

// add adds a member to groups of node 1.
func (c *cluster) add(member uint64, groups ...uint64) {
	c.Helper()
	for _, id := range groups {
		_, err := c.group(1, id).ChangeMembership(c.ctx, node.Change{Add: []node.Member{c.member(member)}}, nil)
		c.ok(err)
	}
}

// backUp returns the backup of a node, which must have exactly these groups.
func (c *cluster) backUp(member uint64, want ...uint64) []byte {
	c.Helper()
	var b bytes.Buffer
	if ids, err := backup.Backup(c.ctx, c.nodes[member], &b); err != nil || !slices.Equal(ids, want) {
		c.Fatalf("Backup() = %v, %v; want groups %v", ids, err, want)
	}
	return b.Bytes()
}

func (c *cluster) file(content []byte) string {
	path := filepath.Join(c.TempDir(), "backup")
	c.ok(os.WriteFile(path, content, 0o600))
	return path
}

// restore stops all nodes, gives them empty directories, and restores node 1.
func (c *cluster) restore(content []byte) {
	c.Helper()
	c.stop()
	c.dir = c.TempDir()
	c.ok(backup.Restore(c.ctx, c.options(1), c.file(content)))
}

// caller lets typed commands call a group.
type caller struct{ *node.Group }

func (g caller) Call(ctx context.Context, r statemachine.Request) ([]byte, error) {
	result, err := g.Propose(ctx, r.Command)
	return result.Answer, err
}
