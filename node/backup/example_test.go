package backup_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/node/backup"
	"github.com/connectraft/connect/statemachine"
)

// counter counts its commands.
type counter struct{ n uint64 }

func (c *counter) Apply(statemachine.Meta, []byte) ([]byte, error) {
	c.n++
	return c.Query(nil)
}

func (c *counter) Query([]byte) ([]byte, error) { return fmt.Append(nil, c.n), nil }
func (c *counter) Snapshot(w io.Writer) error   { return binary.Write(w, binary.BigEndian, c.n) }
func (c *counter) Restore(r io.Reader) error    { return binary.Read(r, binary.BigEndian, &c.n) }

// save writes a backup to a new file, so that a failure cannot destroy an earlier one.
func save(ctx context.Context, n *node.Node, path string) (groups []uint64, err error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	groups, err = backup.Backup(ctx, n, f)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return nil, errors.Join(err, os.Remove(path))
	}
	return groups, nil
}

// migrate fills a data directory from the old cluster's last snapshot. path is a file for the backup.
func migrate(ctx context.Context, snapshot io.Reader, lastIndex uint64, path string, o node.Options) error {
	machine := new(counter)
	if err := machine.Restore(snapshot); err != nil {
		return err
	}
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	if err := errors.Join(backup.Import(f, lastIndex, machine), f.Close()); err != nil {
		return err
	}
	return backup.Restore(ctx, o, path)
}

// increment opens a node, and counts one command.
func increment(ctx context.Context, o node.Options) *node.Node {
	n, err := node.Open(o)
	check(err)
	group, err := n.StartGroup(1, new(counter))
	check(err)
	check(group.WaitReady(ctx))

	result, err := group.Propose(ctx, nil)
	check(err)
	fmt.Printf("count %s, index above 1000: %v\n", result.Answer, result.Index > 1000)
	return n
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// A counter moves here from another library. It is then backed up, loses its disk, and is restored.
func Example() {
	dir, err := os.MkdirTemp("", "example")
	check(err)
	defer os.RemoveAll(dir)
	ctx := context.Background()
	o := node.Options{ClusterID: "example", ID: 1, Dir: filepath.Join(dir, "data"), SegmentBytes: 1 << 20,
		Members: []node.Member{{ID: 1, Address: "127.0.0.1:0"}}}

	oldSnapshot := bytes.NewReader(binary.BigEndian.AppendUint64(nil, 7))
	check(migrate(ctx, oldSnapshot, 1000, filepath.Join(dir, "imported"), o))
	n := increment(ctx, o)

	groups, err := save(ctx, n, filepath.Join(dir, "saved"))
	check(err)
	fmt.Println("saved groups", groups)
	check(n.Close())
	check(os.RemoveAll(o.Dir))

	check(backup.Restore(ctx, o, filepath.Join(dir, "saved")))
	check(increment(ctx, o).Close())
	// Output:
	// count 8, index above 1000: true
	// saved groups [1]
	// count 9, index above 1000: true
}
