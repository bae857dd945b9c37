package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"

	"github.com/connectraft/connect/internal/test/proctest"
)

func dialKubernetes(t *testing.T, s *store) kubernetes.Client {
	return kubernetes.Client{Client: dial(t, s.endpoints...)}
}

// put updates a key if its revision matches, or creates the key if revision is 0. It returns the new revision.
func put(t *testing.T, c kubernetes.Client, key string, value []byte, revision int64) (int64, error) {
	r, err := c.OptimisticPut(t.Context(), key, value, revision, kubernetes.PutOptions{GetOnFailure: revision != 0})
	if err == nil && !r.Succeeded {
		t.Fatalf("%s does not have revision %d", key, revision)
	}
	return r.Revision, err
}

func TestRestoreKeepsHistory(t *testing.T) {
	connect := filepath.Join(t.TempDir(), "connect")
	_, err := output("go", "build", "-C", "../../../..", "-o", connect, "./cmd/connect") // this module lacks its dependencies
	check(t, err)
	for _, storage := range []string{"memory", "disk"} {
		t.Run(storage, func(t *testing.T) {
			t.Setenv("CONNECT_STATE_STORAGE", storage)
			operator, backup := &proctest.Operator{T: t, Binary: connect}, filepath.Join(t.TempDir(), "backup")
			s := startKubestore(t)
			c := dialKubernetes(t, s)
			var revision int64
			write := func(value string) {
				var err error
				revision, err = put(t, c, "/key", []byte(value), revision)
				check(t, err)
			}
			write("compacted")
			write("old")
			write("new")
			saved := revision
			_, err := c.Compact(t.Context(), saved-1)
			check(t, err)
			operator.Run("backup --output", backup, "--config", s.config)
			write("lost")

			for _, p := range s.processes {
				p.Kill()
			}
			check(t, os.RemoveAll(s.data))
			operator.Run("restore", backup, "--config", s.config, "--data", s.data)
			s.start(t, 0, 1, 2)

			c, revision = dialKubernetes(t, s), saved
			if _, err := c.Get(t.Context(), "/key", kubernetes.GetOptions{Revision: saved - 2}); !errors.Is(err, rpctypes.ErrCompacted) {
				t.Errorf("Get at a compacted revision = %v, want ErrCompacted", err)
			}
			if r, err := c.Get(t.Context(), "/key", kubernetes.GetOptions{Revision: saved - 1}); err != nil || string(r.KV.GetValue()) != "old" {
				t.Errorf("Get at a past revision = %v, %v, want the old value", r.KV, err)
			}
			events := c.Watch(t.Context(), "/key", clientv3.WithRev(saved))
			write("restored")
			var values []string
			for r := range events {
				check(t, r.Err())
				for _, event := range r.Events {
					values = append(values, string(event.Kv.Value))
				}
				if len(values) >= 2 {
					break
				}
			}
			if got := fmt.Sprint(values); got != "[new restored]" {
				t.Errorf("watched values = %s, want [new restored]", got)
			}
		})
	}
}

// Uncompacted revisions of one key fill the memory until writes are rejected. Compaction must allow writes again.
func TestCompactionFreesFullMemory(t *testing.T) {
	t.Setenv("CONNECT_STATE_STORAGE", "memory")
	t.Setenv("GOMEMLIMIT", "256MiB")
	c, value := dialKubernetes(t, startKubestore(t)), make([]byte, 256<<10)
	var revision int64
	for {
		next, err := put(t, c, "/key", value, revision)
		if errors.Is(err, rpctypes.ErrNoSpace) {
			break
		}
		check(t, err)
		if revision = next; revision > 2048 {
			t.Fatal("no ErrNoSpace after writing twice the memory limit")
		}
	}
	if r, err := c.Get(t.Context(), "/key", kubernetes.GetOptions{}); err != nil || r.KV.GetModRevision() != revision {
		t.Fatalf("read revision %d, want %d: %v", r.KV.GetModRevision(), revision, err)
	}
	_, err := c.Compact(t.Context(), revision)
	check(t, err)
	// Writes resume, and the history can grow by a quarter of its former size.
	for range revision / 4 {
		await(t, func() error {
			next, err := put(t, c, "/key", value, revision)
			revision = max(revision, next)
			return err
		})
	}
}
