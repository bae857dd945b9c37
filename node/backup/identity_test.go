package backup_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/operate/restore"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/node"
)

// expectRoot checks the root UUID of a member.
func (c *cluster) expectRoot(what string, member uint64, want string) {
	c.Helper()
	c.group(member, 1)
	if got := private.Of(c.nodes[member]).RootUUID(); got != want {
		c.Errorf("%s: the root is %q, want %q", what, got, want)
	}
}

// restart restarts a member, after calling change on its stopped node's directory.
func (c *cluster) restart(o node.Options, change func(dir string) error) {
	c.Helper()
	c.ok(c.nodes[o.ID].Close())
	c.ok(change(o.Dir))
	c.start(o, 1)
}

// recoverAlone does what a forced recovery does to the directory of a sole voter.
func recoverAlone(dir string) error {
	before, err := generation.Read(dir)
	return errors.Join(err, generation.Write(dir, generation.New(before)))
}

func TestRootSurvivesRecoveriesRestoresAndNewMembers(t *testing.T) {
	withCluster(t, func(c *cluster) {
		root := c.start(c.options(1), 1).Cluster().UUID
		c.expectRoot("bootstrap", 1, root)
		c.restart(c.options(1), recoverAlone)
		c.expectRoot("recovery", 1, root)

		c.restore(c.backUp(1, 1))
		c.start(c.options(1), 1)
		c.expectRoot("restore", 1, root)
		c.restart(c.options(1), recoverAlone)
		c.expectRoot("recovery of a restore", 1, root)

		c.start(c.options(2), 1)
		c.add(2, 1)
		c.restart(c.options(2), func(string) error { return nil })
		c.expectRoot("added member", 2, root)

		c.restore(c.backUp(2, 1))
		c.start(c.options(1), 1)
		c.expectRoot("second restore", 1, root)
	})
}

// voterOptions returns the options of one of three initial members.
func (c *cluster) voterOptions(id uint64) node.Options {
	o := c.options(id)
	o.Join, o.Members = false, []node.Member{c.member(1), c.member(2), c.member(3)}
	return o
}

func TestLaterGenerationStopsOthersOnlyAfterItsElection(t *testing.T) {
	withCluster(t, func(c *cluster) {
		for id := range uint64(3) {
			c.start(c.voterOptions(id+1), 1)
		}
		c.group(1, 1)

		// The generation is ahead of the clock, so no time has passed that could raise the term.
		file, g := c.file(c.backUp(1, 1)), generation.Of("", time.Now().Add(time.Hour), nil)
		restoreMember := func(id uint64) {
			c.restart(c.voterOptions(id), func(dir string) error {
				target := restore.Target{Cluster: "test", Generation: g, ID: id, Voters: []uint64{1, 2, 3}, Dir: dir,
					SegmentBytes: 128 << 10}
				return errors.Join(os.RemoveAll(dir), restore.Write(c.ctx, target, []string{file}), restore.Finish(dir))
			})
			time.Sleep(20 * time.Second)
		}

		restoreMember(3)
		for _, id := range []uint64{1, 2} {
			if _, err := c.nodes[id].Group(1).Propose(c.ctx, nil); err != nil {
				c.Errorf("one member is restored: node %d: %v", id, err)
			}
		}

		restoreMember(2)
		c.group(2, 1)
		if err := c.nodes[1].Group(1).Ready(); !errors.Is(err, node.ErrRefused) {
			c.Errorf("two members are restored: got %v, want ErrRefused", err)
		}
	})
}

// Of five members, 4 loses its disk, before or after member 5 is restored by mistake.
func TestEmptyNodeDoesNotJoinALoneRestoredMember(t *testing.T) {
	for name, order := range map[string][]uint64{"before": {4, 5}, "after": {5, 4}} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(c *cluster) {
				options := func(id uint64) node.Options {
					o := c.voterOptions(id)
					o.Members = append(o.Members, c.member(4), c.member(5))
					return o
				}
				for id := range uint64(5) {
					c.start(options(id+1), 1)
				}
				c.group(1, 1)

				file := c.file(c.backUp(1, 1))
				restoreFile := func(dir string) error {
					target := restore.Target{Cluster: "test", Generation: generation.New(""), ID: 5,
						Voters: []uint64{1, 2, 3, 4, 5}, Dir: dir, SegmentBytes: 128 << 10}
					return errors.Join(os.RemoveAll(dir), restore.Write(c.ctx, target, []string{file}),
						restore.Finish(dir))
				}
				changes := map[uint64]func(string) error{4: os.RemoveAll, 5: restoreFile}
				for _, id := range order {
					c.restart(options(id), changes[id])
					time.Sleep(10 * time.Second)
				}
				if g := c.nodes[4].Generation(); g != "" {
					c.Fatalf("member 4 has joined generation %s", g)
				}

				c.restart(options(5), os.RemoveAll)
				c.group(4, 1)
				c.group(5, 1)
			})
		})
	}
}

// The old WAL has a random replica ID and no UUID, like one that has rejoined since the restore.
func TestOldWALOfAnAddedMemberIsRejected(t *testing.T) {
	withCluster(t, func(c *cluster) {
		c.start(c.options(1), 1)
		c.group(1, 1)
		c.restore(c.backUp(1, 1))
		c.start(c.options(1), 1)
		c.start(c.options(2), 1)
		c.add(2, 1)
		file, old := c.file(c.backUp(1, 1)), c.options(2).Dir
		before := generation.ID(c.nodes[2].Generation())
		c.stop()

		o := c.options(2)
		o.Dir, o.Join = c.TempDir(), false
		target := restore.Target{Cluster: "test", Generation: generation.New(before), ID: 2, Voters: []uint64{2}, Dir: o.Dir,
			SegmentBytes: o.SegmentBytes}
		wal := filepath.Join(o.Dir, "wal")
		c.ok(errors.Join(restore.Write(c.ctx, target, []string{file}), restore.Finish(o.Dir),
			os.RemoveAll(wal), os.Rename(filepath.Join(old, "wal"), wal)))

		o.PeerListener = nettest.ListenAt(c.T, c.addresses[2])
		n, err := node.Open(o)
		if err == nil {
			c.nodes[2] = n
		}
		c.wantError(err, "a WAL that the restore did not write")
	})
}

// The operator deletes the data of a restored cluster, but leaves the files of its generation.
func TestBootstrapInARestoredDirectoryRestarts(t *testing.T) {
	withCluster(t, func(c *cluster) {
		c.start(c.options(1), 1)
		c.group(1, 1)
		c.restore(c.backUp(1, 1))
		c.start(c.options(1), 1)
		c.restart(c.options(1), func(dir string) error {
			return errors.Join(os.RemoveAll(filepath.Join(dir, "wal")), os.RemoveAll(filepath.Join(dir, "snap")))
		})
		c.group(1, 1)

		c.restart(c.options(1), func(string) error { return nil })
		c.expectRoot("second bootstrap", 1, c.nodes[1].Cluster().UUID)
	})
}
