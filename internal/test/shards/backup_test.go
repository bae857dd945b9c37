package shards

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/engine/cluster/placement"
	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/operate/recovery"
	"github.com/connectraft/connect/internal/operate/restore"
	"github.com/connectraft/connect/internal/operate/split"
	"github.com/connectraft/connect/internal/state/diskstate"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/bolt"
)

const backupKeys = 20

// onDiskCounterService has the commands of counterService, with an on-disk state.
func onDiskCounterService() server.Service {
	values := func(tx *bbolt.Tx) *bbolt.Bucket { return tx.Bucket([]byte("values")) }
	retain := func(tx *bbolt.Tx, owns func(string) bool) (err error) {
		for key := range bolt.Ascend(values(tx), nil) {
			if !owns(string(key)) {
				err = errors.Join(err, values(tx).Delete(key))
			}
		}
		return err
	}
	return server.OnDisk(bolt.BucketsWithRetain(retain, "values"),
		statemachine.Write("increment", func(tx *bbolt.Tx, _ statemachine.Meta, key string) (int, error) {
			n := len(values(tx).Get([]byte(key))) + 1
			return n, values(tx).Put([]byte(key), make([]byte, n))
		}).Key(),
		statemachine.Read("size", func(tx *bbolt.Tx, _ struct{}) (int, error) { return values(tx).Inspect().KeyN, nil }).AllShards())
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// incrementAll increments every key to want, and checks that exactly one shard stores each.
func (c *cluster) incrementAll(want int) {
	c.t.Helper()
	for i := range backupKeys {
		if got, err := increment.Call(c.t.Context(), c.Servers[0], fmt.Sprint("key", i)); got != want || err != nil {
			c.t.Fatalf("key%d = %d, %v; want %d", i, got, err, want)
		}
	}
	total := 0
	for n, err := range size.Each(c.t.Context(), c.Servers[0], struct{}{}) {
		noError(c.t, err)
		total += n
	}
	if total != backupKeys {
		c.t.Fatalf("the shards store %d keys, want %d", total, backupKeys)
	}
}

// takeBackup saves a backup from the first node, and returns the request for the next incremental backup.
func (c *cluster) takeBackup(wanted admin.Backup) (file string, next admin.Backup, err error) {
	body, _ := json.Marshal(wanted)
	response, err := c.httpClient.Post("http://"+c.Members[0].Admin+"/v1/backup", "application/json", bytes.NewReader(body))
	noError(c.t, err)
	content, err := io.ReadAll(response.Body)
	file = filepath.Join(c.t.TempDir(), "backup")
	noError(c.t, errors.Join(err, response.Body.Close(), os.WriteFile(file, content, 0o600)))
	_, err = backup.ReadFile(file, func(g *backup.Group, _ *backup.Reader) error {
		next.Have = append(next.Have, admin.Have{Group: g.ID, Index: g.Index, Term: g.Term})
		return nil
	})
	return file, next, err
}

// restoreBackup stops c and starts a new cluster from backups.
func (c *cluster) restoreBackup(nodes, count int, files ...string) *cluster {
	for i := range c.Servers {
		c.Kill(i)
	}
	target := restore.Target{Cluster: "test", Generation: generation.New(""),
		Shards: placement.Config{Count: count, Replicas: 3, Zones: map[uint64]string{}}}
	for id := range uint64(nodes) {
		target.Voters, target.Shards.Zones[id+1] = append(target.Voters, id+1), ""
	}
	return start(c.t, c.service, nodes, count, func(cfg *config.Config) {
		cfg.State.Storage = c.storage
		target.ID, target.Dir, target.SegmentBytes = cfg.Node.ID, cfg.Node.Data, cfg.Log.Segment
		noError(c.t, errors.Join(restore.Write(c.t.Context(), target, files), restore.Finish(target.Dir)))
	})
}

func (c *cluster) splitBackup(count int) string {
	file, _, err := c.takeBackup(admin.Backup{})
	noError(c.t, err)
	newMachine := func() (statemachine.Machine, error) {
		m, err := c.service.NewMachine()
		if err != nil || c.storage != "disk" {
			return m, err
		}
		return diskstate.New(m, diskstate.Options{NoSync: true})
	}
	noError(c.t, split.Run(c.t.Context(),
		split.Options{Source: file, Target: file + ".split", Count: count, NewMachine: newMachine, Progress: io.Discard}))
	return file + ".split"
}

// recoverBackup stops c and writes a backup from the data directories of some nodes.
func (c *cluster) recoverBackup(nodes ...int) string {
	time.Sleep(time.Second) // in virtual time; every follower receives the last write
	var survivors []*recovery.Survivor
	for _, i := range nodes {
		c.Kill(i)
		s, err := recovery.Read(c.Dirs[i])
		noError(c.t, err)
		survivors = append(survivors, s)
	}
	v, err := recovery.Assess(survivors)
	noError(c.t, err)
	if got := v.Target.Groups[1].Shards; got != c.count || !slices.ContainsFunc(v.Groups[1:], func(g recovery.Choice) bool { return !g.HasQuorum }) {
		c.t.Fatalf("found %d shards, want %d and a lost quorum: %+v", got, c.count, v.Groups)
	}
	file := filepath.Join(c.t.TempDir(), "recovered")
	noError(c.t, backup.CreateFile(file, backup.Header{IsRecovered: true}, func(w *backup.Writer, scratch string) (err error) {
		for _, g := range v.Groups {
			err = errors.Join(err, g.Best.Export(w, []uint64{g.Group}, scratch, func(uint64) {}))
		}
		return err
	}))
	return file
}

func TestSplitRestoreAndRecover(t *testing.T) { splitRestoreAndRecover(t, counterService(), "") }

func TestSplitRestoreAndRecoverWithMapsOnDisk(t *testing.T) {
	fulltest.Only(t)
	splitRestoreAndRecover(t, counterService(), "disk")
}

func TestSplitRestoreAndRecoverOnDisk(t *testing.T) {
	proctest.Long(t)
	splitRestoreAndRecover(t, onDiskCounterService(), "")
}

func splitRestoreAndRecover(t *testing.T, service server.Service, storage string) {
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, service, 1, 0, func(cfg *config.Config) { cfg.State.Storage = storage })
		c.incrementAll(1)
		c = c.restoreBackup(5, 2, c.splitBackup(2))
		c.incrementAll(2)
		c = c.restoreBackup(4, 4, c.splitBackup(4))
		c.incrementAll(3)
		_, err := c.Servers[0].Node().Group(2).Snapshot(t.Context())
		noError(t, err)
		c.incrementAll(4)
		c.restoreBackup(3, 4, c.recoverBackup(0, 1)).incrementAll(5)
	})
}

// A recovered cluster must not inherit evicted replicas or the old catalog.
// Group 1 has no snapshot, so its log still has the commands that describe the old members.
func TestRecoverAfterEviction(t *testing.T) {
	proctest.Long(t)
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, counterService(), 4, 4)
		c.incrementAll(1)
		noError(t, private.Of(c.Servers[0].Node()).Decommission(t.Context(), 3, true))
		c.await("member 3 to evict its shards", func() bool { return len(c.Servers[2].Node().Groups()) == 1 })
		file := c.recoverBackup(0, 2)
		if evicted, err := recovery.Read(c.Dirs[2]); err != nil || len(evicted.Groups) != 1 {
			t.Fatalf("evicted replicas count as survivors: %+v, %v", evicted, err)
		}
		c = c.restoreBackup(5, 4, file)
		c.incrementAll(2)
		catalog := private.Of(c.Servers[0].Node()).ShardCatalog()
		if g, _ := catalog.Group(3); catalog.IsDecommissioning(3) || g.InitialMembers[2].ID != 5 {
			t.Errorf("the catalog describes the old cluster: %+v, %+v", catalog, g)
		}
	})
}

func TestIncrementalBackupHasEveryShardOrFails(t *testing.T) {
	proctest.Long(t)
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, counterService(), 5, 4)
		c.incrementAll(1)
		full, next, err := c.takeBackup(admin.Backup{})
		noError(t, err)
		_, idle, err := c.takeBackup(next)
		if err != nil || len(idle.Have) > 0 {
			t.Fatalf("incremental backup of an idle cluster = %v, %v; want no groups", idle.Have, err)
		}
		c.incrementAll(2)
		c.Kill(1) // group 4 is on the members 2, 3 and 4, so the relay must switch to member 3
		log, _, err := c.takeBackup(next)
		noError(t, err)
		c.Kill(3)
		for _, wanted := range []admin.Backup{{}, next} {
			if _, _, err := c.takeBackup(wanted); !errors.Is(err, backup.ErrAborted) || !strings.Contains(err.Error(), "groups 4") {
				t.Errorf("backup without a quorum in group 4: got %v, want ErrAborted for that group", err)
			}
		}
		c.restoreBackup(3, 4, full, log).incrementAll(3)
	})
}

// An incremental backup must succeed even though the log of a newly moved replica starts after the previous backup's last index.
func TestIncrementalBackupContinuesAfterMove(t *testing.T) {
	proctest.Long(t)
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, counterService(), 4, 1, func(cfg *config.Config) { cfg.Raft.Balance = false })
		c.await("a leader", func() bool { return private.Of(private.Of(c.Servers[0].Node()).ClientGroup(2)).Replica() != nil })
		// The leader compacts its log when it takes a snapshot for a move. Member 3 neither leads nor moves, so it keeps its log.
		noError(t, c.Servers[0].Node().Group(2).TransferLeadership(t.Context(), 2))
		_, next, err := c.takeBackup(admin.Backup{})
		noError(t, err)
		evictAndReturn(c, increment, func(int) {})
		_, ends, err := c.takeBackup(next)
		if err != nil || !slices.ContainsFunc(ends.Have, func(h admin.Have) bool { return h.Group == 2 && h.Index > 0 }) {
			t.Errorf("the backup lacks the shard's log: %v, %v", ends.Have, err)
		}
	})
}
