package manual_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/example/seats/seats"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/waittest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// This file holds the code and the procedures of embedding.md.

func run(ctx context.Context, clusterFile string, application func(*server.Server) error) error {
	cfg, err := config.Load(clusterFile, config.Overrides{Environ: os.Getenv})
	if err != nil {
		return err
	}
	s, err := server.Open(cfg, server.Typed(seats.New, seats.Reserve, seats.Holder), slog.Default())
	if err != nil {
		return err
	}
	defer s.Close()
	if err := s.WaitReady(ctx); err != nil {
		return err
	}
	return application(s)
}

const singleNode = `
[cluster]
id = "embedded"
[[member]]
id = 1
peer = "127.0.0.1:0"
client = "127.0.0.1:0"
admin = "127.0.0.1:0"
`

func TestEmbeddedServer(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), waittest.Max)
	defer cancel()
	t.Setenv("CONNECT_NODE_ID", "1")
	t.Setenv("CONNECT_NODE_DATA", t.TempDir())
	clusterFile := filepath.Join(t.TempDir(), "cluster.toml")
	if err := os.WriteFile(clusterFile, []byte(singleNode+"[limits]\nrequest_timeout = \"10m\"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	err := run(ctx, clusterFile, func(s *server.Server) error {
		hold, err := seats.Reserve.Call(ctx, s, seats.ReserveArgs{Seat: "1A", Who: "ann", For: time.Minute})
		if err == nil && hold.Who != "ann" {
			return fmt.Errorf("the seat is held by %q, want ann", hold.Who)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

type counter struct{ n uint64 }

func (c *counter) Apply(statemachine.Meta, []byte) ([]byte, error) {
	c.n++
	return nil, nil
}

func (c *counter) Query([]byte) ([]byte, error) { return fmt.Append(nil, c.n), nil }
func (c *counter) Snapshot(w io.Writer) error   { return binary.Write(w, binary.BigEndian, c.n) }
func (c *counter) Restore(r io.Reader) error    { return binary.Read(r, binary.BigEndian, &c.n) }

func increment(ctx context.Context, id uint64, dir string, members []node.Member) ([]byte, error) {
	n, err := node.Open(node.Options{ClusterID: "counter", ID: id, Dir: dir, Members: members, SegmentBytes: 4 << 20})
	if err != nil {
		return nil, err
	}
	defer n.Close()
	defer n.Drain(ctx) // transfers leadership before Close
	group, err := n.StartGroup(1, new(counter))
	if err != nil {
		return nil, err
	}
	if err := group.WaitReady(ctx); err != nil {
		return nil, err
	}
	if _, err := group.Propose(ctx, []byte("incr")); err != nil {
		return nil, err
	}
	result, err := group.Read(ctx, []byte("get"), node.Linearizable)
	return result.Answer, err
}

func TestEmbeddedNodeRecovers(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), waittest.Max)
	defer cancel()
	dir := t.TempDir()
	for _, want := range []string{"1", "2"} {
		got, err := increment(ctx, 1, dir, []node.Member{{ID: 1, Address: "127.0.0.1:0"}})
		if err != nil || string(got) != want {
			t.Fatalf("got %q, %v; want %s", got, err, want)
		}
	}
}

func TestEmbeddedNodeBootstrapsThreeMembers(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), waittest.Max)
	defer cancel()
	var members []node.Member
	for id := range uint64(3) {
		members = append(members, node.Member{ID: id + 1, Address: nettest.Address(t)})
	}

	results := make(chan error, len(members))
	for _, m := range members {
		dir := t.TempDir()
		go func() {
			_, err := increment(ctx, m.ID, dir, members)
			results <- err
		}()
	}

	// Each member closes when it is done, so the others may lose their leader or the quorum.
	for range members {
		err := <-results
		if err == nil {
			cancel()
		} else if ctx.Err() == nil && node.OutcomeOf(err) != node.Unknown {
			t.Error(err)
		}
	}
	if ctx.Err() != context.Canceled {
		t.Error("no member has succeeded")
	}
}
