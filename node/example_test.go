package node_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

// adder is a byte-level state machine. Each command is a number to add to the sum.
type adder struct{ sum uint64 }

func (t *adder) Apply(_ statemachine.Meta, command []byte) ([]byte, error) {
	t.sum += binary.BigEndian.Uint64(command)
	return t.Query(nil)
}

func (t *adder) Query([]byte) ([]byte, error) { return binary.BigEndian.AppendUint64(nil, t.sum), nil }
func (t *adder) Snapshot(w io.Writer) error   { return binary.Write(w, binary.BigEndian, t.sum) }
func (t *adder) Restore(r io.Reader) error    { return binary.Read(r, binary.BigEndian, &t.sum) }

// A node replicates a state machine and leaves everything else to its program. This cluster has one node.
func Example() {
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		fmt.Println(err)
		return
	}
	defer os.RemoveAll(dir)
	n, err := node.Open(node.Options{ClusterID: "example", ID: 1, Dir: dir,
		Members: []node.Member{{ID: 1, Address: "127.0.0.1:0"}}})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer n.Close()
	group, err := n.StartGroup(1, new(adder))
	if err != nil {
		fmt.Println(err)
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for _, number := range []uint64{40, 2} {
		result, err := group.Propose(ctx, binary.BigEndian.AppendUint64(nil, number))
		if err != nil {
			fmt.Println(err)
			return
		}
		fmt.Println(binary.BigEndian.Uint64(result.Answer))
	}
	// Output:
	// 40
	// 42
}
