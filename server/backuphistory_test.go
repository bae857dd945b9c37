package server_test

import (
	"errors"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/test/nettest"
)

func backupHeaderOf(t *testing.T, cfg *config.Config) *backup.Header {
	t.Helper()
	code, body := operate(t, cfg, "POST", "/v1/backup", "{}")
	r, err := backup.NewReader(strings.NewReader(body))
	if code != http.StatusOK || err != nil {
		t.Fatalf("backup: status %d, %v", code, err)
	}
	return new(r.Header())
}

// Registering the members of a new cluster is also a membership change. Backup history must distinguish it from replacing the members of
// an earlier cluster with a shorter log.
func TestBackupDistinguishesNewClusterFromReplacedMembers(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		servers, configs := openThree(t, groupsService)
		early := backupHeaderOf(t, configs[1])
		awaitRegistered(t, configs[0])
		first := backupHeaderOf(t, configs[0])
		for uuid, want := range map[string]error{early.UUID: nil, "another": backup.ErrHistoryReset, "": backup.ErrHistoryReset} {
			var h backup.History
			if err := errors.Join(h.Add(&backup.Header{Cluster: first.Cluster, UUID: uuid}), h.Add(first)); !errors.Is(err, want) {
				t.Errorf("after a backup with the UUID %q: %v, want %v", uuid, err, want)
			}
		}

		// The remaining cases cover clusters with a derived UUID.
		follows := func(incarnations map[uint64]uint64, applied uint64, next *backup.Header) error {
			var h backup.History
			next.UUID = ""
			return errors.Join(h.Add(&backup.Header{Cluster: next.Cluster, Incarnations: incarnations, Applied: applied}), h.Add(next))
		}
		if err := follows(map[uint64]uint64{1: 10, 2: 20, 3: 30}, 2, first); !errors.Is(err, backup.ErrHistoryReset) {
			t.Errorf("after a cluster with a shorter log: %v, want %v", err, backup.ErrHistoryReset)
		}
		lostDirectory := map[uint64]uint64{3: first.Incarnations[3]}
		if err := follows(lostDirectory, 2, first); err != nil {
			t.Errorf("after a backup from before the registration: %v", err)
		}

		closeServer(t, servers[2])
		if err := os.RemoveAll(configs[2].Node.Data); err != nil {
			t.Fatal(err)
		}
		configs[2].Raft.ReplaceAfter = time.Second
		servers[2] = serve(t, configs[2], groupsService)
		await(t, "the new directory has replaced the lost one", func() bool {
			m := servers[0].Node().Group(1).Membership()
			return m.Voters[2].Incarnation == servers[2].Node().Incarnation() && len(m.NewDisks) == 0 && !m.Joint
		})
		if err := follows(lostDirectory, first.Applied, backupHeaderOf(t, configs[0])); err != nil {
			t.Errorf("after all known directories were replaced: %v", err)
		}
	})
}
