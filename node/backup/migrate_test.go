package backup_test

import (
	"bytes"
	"context"
	"errors"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/node/backup"
	"github.com/connectraft/connect/statemachine"
)

// imported returns the result of Import.
func (c *cluster) imported(machines ...statemachine.Machine) []byte {
	c.Helper()
	var b bytes.Buffer
	c.ok(backup.Import(&b, 1000, machines...))
	return b.Bytes()
}

// createImported lists the imported groups in the catalog, which starts them. It can be repeated.
func createImported(ctx context.Context, n *node.Node, count uint64) error {
	for id := uint64(2); id <= count; id++ {
		if err := n.CreateGroup(ctx, id); err != nil && !errors.Is(err, node.ErrGroupExists) {
			return err
		}
	}
	return nil
}

// checkCreatedImport follows the comment of Import. The backup has groups 1 and 2, and next returns count+1 at its
// first call on group 2, count+2 at its second, and so on.
func (c *cluster) checkCreatedImport(content []byte, count uint64, next func(*node.Group) (uint64, error)) {
	increment := func(member uint64) {
		c.Helper()
		count++
		if got, err := next(c.group(member, 2)); err != nil || got != count {
			c.Fatalf("node %d: got %d, %v; want %d", member, got, err, count)
		}
	}

	c.restore(content)
	c.start(c.options(1), 1)
	c.group(1, 1)
	c.ok(createImported(c.ctx, c.nodes[1], 2))
	increment(1)

	// The new members form a quorum, but must not start a second history while they are only in group 1.
	for _, id := range []uint64{2, 3} {
		c.start(c.options(id), 1)
		c.add(id, 1)
	}
	time.Sleep(10 * time.Second)
	for _, id := range []uint64{2, 3} {
		if c.nodes[id].Group(2).Ready() == nil {
			c.Fatalf("node %d serves group 2 before it is added", id)
		}
	}
	for _, id := range []uint64{2, 3} {
		c.add(id, 2)
		increment(id)
	}

	c.stop()
	for id := range uint64(3) {
		c.start(c.options(id+1), 1)
	}
	c.group(1, 1)
	c.ok(createImported(c.ctx, c.nodes[1], 2))
	increment(3)

	c.restore(c.backUp(2, 1, 2))
	c.start(c.options(1), 1)
	increment(1)
}

func TestCreateGroupKeepsAnImportedState(t *testing.T) {
	t.Run("bytes", func(t *testing.T) {
		withCluster(t, func(c *cluster) {
			c.newMachine = func() (statemachine.Machine, error) { return new(journal), nil }
			c.checkCreatedImport(c.imported(new(journal), &journal{make([]byte, 20)}), 20, func(g *node.Group) (uint64, error) {
				_, written := g.Propose(c.ctx, []byte{0})
				r, err := g.Read(c.ctx, nil, node.Linearizable)
				return uint64(len(r.Answer)), errors.Join(written, err)
			})
		})
	})

	for name, newMachine := range ticketMachines {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(c *cluster) {
				c.newMachine = newMachine
				c.checkCreatedImport(c.imported(c.machineWithTickets(10), c.machineWithTickets(20)), 20, func(g *node.Group) (uint64, error) {
					return nextInTable.Call(c.ctx, caller{g}, "ann")
				})
			})
		})
	}
}

func TestRestoredNodeWithJoinRejoinsAfterLosingItsDisk(t *testing.T) {
	withCluster(t, func(c *cluster) {
		options := func(id uint64) node.Options {
			o := c.options(id)
			o.Join, o.ReplaceAfter = true, 5*time.Second
			return o
		}
		first := options(1)
		c.ok(backup.Restore(c.ctx, first, c.file(c.imported(&counter{7}))))
		increment := func(want string) {
			c.Helper()
			if r, err := c.group(1, 1).Propose(c.ctx, nil); err != nil || string(r.Answer) != want {
				c.Fatalf("got %q, %v; want %s", r.Answer, err, want)
			}
		}
		c.start(first, 1)
		increment("8")
		for _, id := range []uint64{2, 3} {
			c.start(options(id), 1)
			c.add(id, 1)
		}

		// Without Join, the node would now bootstrap an empty cluster.
		c.stop()
		first.Dir = c.TempDir()
		g := c.start(first, 1).Group(1)
		time.Sleep(30 * time.Second)
		if g.Ready() == nil {
			c.Fatal("the node serves with an empty directory")
		}

		c.start(options(2), 1)
		c.start(options(3), 1)
		increment("9")
	})
}

func TestEntryBytesOfOneGivesEachCommandAnIndex(t *testing.T) {
	const commands = 200
	withCluster(t, func(c *cluster) {
		for id := range uint64(2) {
			o := c.options(id + 1)
			o.EntryBytes = 1
			c.start(o, 1)
		}
		c.add(2, 1)

		// Node 2 forwards its commands to the leader. Half of the commands are empty.
		var calls []node.Call
		for _, g := range []*node.Group{c.group(1, 1), c.group(2, 1)} {
			for i := range commands / 2 {
				calls = append(calls, g.Go(make([]byte, i%2)))
			}
		}
		indexes := map[uint64]bool{}
		for _, call := range calls {
			r, err := call.Wait(c.ctx)
			c.ok(err)
			indexes[r.Index] = true
		}
		if len(indexes) != commands {
			c.Errorf("%d commands have %d indexes", commands, len(indexes))
		}
	})
}

// This test is not parallel, because it replaces the default logger.
func TestImportKeepsSharedPointers(t *testing.T) {
	type accounts struct{ ByID, ByName *int }
	deposit := statemachine.Write("deposit", func(a *accounts, _ statemachine.Meta, n int) (int, error) {
		*a.ByID += n
		return *a.ByName, nil
	})
	withCluster(t, func(c *cluster) {
		balance := new(100)
		loaded, err := statemachine.NewMachine(func() *accounts { return &accounts{balance, balance} }, deposit)
		c.ok(err)
		c.restore(c.imported(loaded))

		c.newMachine = func() (statemachine.Machine, error) {
			return statemachine.NewMachine(func() *accounts { return new(accounts) }, deposit)
		}
		c.start(c.options(1), 1)
		if got, err := deposit.Call(c.ctx, caller{c.group(1, 1)}, 5); err != nil || got != 105 {
			c.Errorf("the balance is %d (%v), want 105", got, err)
		}
	})
}

// hookedContext calls a function whenever its error is checked.
type hookedContext struct {
	context.Context
	hook func()
}

func (c hookedContext) Err() error {
	c.hook()
	return c.Context.Err()
}

func TestRestoreExcludesASecondRestore(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows has no locks on directories")
	}
	withCluster(t, func(c *cluster) {
		o, other := c.options(1), c.file(c.imported(&counter{70}))
		second := errors.New("the second restore has not run")
		ctx := hookedContext{c.ctx, sync.OnceFunc(func() { second = backup.Restore(c.ctx, o, other) })}
		c.ok(backup.Restore(ctx, o, c.file(c.imported(&counter{7}))))
		c.wantError(second, "another restore")

		c.start(o, 1)
		if r, err := c.group(1, 1).Propose(c.ctx, nil); err != nil || string(r.Answer) != "8" {
			c.Errorf("got %q, %v; want 8", r.Answer, err)
		}
	})
}

func TestImportedGroupGetsTheLearners(t *testing.T) {
	withCluster(t, func(c *cluster) {
		c.newMachine = func() (statemachine.Machine, error) { return new(journal), nil }
		c.restore(c.imported(new(journal), &journal{make([]byte, 20)}))
		c.start(c.options(1), 1)
		c.start(c.options(2), 1)
		learn := node.Change{Learn: []node.Member{c.member(2)}}
		_, err := c.group(1, 1).ChangeMembership(c.ctx, learn, nil)
		c.ok(err)

		c.ok(c.nodes[1].CreateGroup(c.ctx, 2))
		if r, err := c.group(2, 2).Read(c.ctx, nil, node.Linearizable); err != nil || len(r.Answer) != 20 {
			c.Fatalf("the learner has %d bytes (%v), want 20", len(r.Answer), err)
		}
	})
}
