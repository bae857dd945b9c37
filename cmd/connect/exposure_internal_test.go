package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/cmd/connect/internal/clusterfile"
	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/stored"
	"github.com/connectraft/connect/internal/raft/rollout"
)

// clusterWithFile returns a cluster of one member on host. more is appended to its file.
func clusterWithFile(t *testing.T, host, more string) *cluster {
	t.Helper()
	text, err := clusterfile.Generate("main", "data", []string{host}, false)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "cluster.toml")
	if err := os.WriteFile(file, []byte(text+more), 0o600); err != nil {
		t.Fatal(err)
	}

	c := &cluster{Cluster: &remote.Cluster{Command: new(cobra.Command), File: file}}
	if err := c.Locate(); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestUpgradeCheckPredictsAnIncompleteRestore(t *testing.T) {
	var check admin.UpgradeCheckResponse
	status := &admin.Status{Self: admin.Member{ID: 1}, PartialRestore: "the snapshot is kept in snap/unread-1"}
	err := clusterWithFile(t, "127.0.0.1", "").checkPreviousRelease(&stored.Binary{FormatLevel: rollout.NewestFormat}, status, &check)
	if err != nil || len(check.Rejections) != 1 || !strings.Contains(check.Advice, "partly-restored") {
		t.Errorf("got %+v, %v, want one rejection with advice", check, err)
	}
}

func TestUpgradeCheckPredictsOpenPorts(t *testing.T) {
	const previous, newest = rollout.Format06, rollout.NewestFormat
	const public, local = "192.0.2.1", "127.0.0.1"
	const users, key = "[access]\nusers = 'users.toml'\n", "[listen]\ninsecure = true\n"
	for name, test := range map[string]struct {
		member, program      rollout.Format
		host, file, variable string
		want                 int // rejections
	}{
		"an open member":         {previous, newest, public, "", "", 3},
		"users without TLS":      {previous, newest, public, users, "", 1},
		"the variable":           {previous, newest, public, "", "true", 0},
		"loopback":               {previous, newest, local, "", "", 0},
		"no new release":         {previous, previous, public, "", "", 0},
		"an upgraded member":     {newest, newest, public, "", "", 0},
		"the key in an upgrade":  {previous, newest, local, key, "", 1},
		"the key in a downgrade": {newest, previous, local, key, "", 1},
		"the key afterward":      {newest, newest, local, key, "", 0},
	} {
		t.Setenv("CONNECT_LISTEN_INSECURE", test.variable)
		status := &admin.Status{Self: admin.Member{ID: 1}}
		if test.member == newest {
			status.Release = newest.String()
		}

		var check admin.UpgradeCheckResponse
		c := clusterWithFile(t, test.host, test.file)
		err := c.checkPreviousRelease(&stored.Binary{FormatLevel: test.program}, status, &check)
		hasAdvice := strings.Contains(check.Advice, "CONNECT_LISTEN_INSECURE")
		if err != nil || len(check.Rejections) != test.want || hasAdvice != (test.want > 0) {
			t.Errorf("%s: got %+v, %v, want %d rejections", name, check, err, test.want)
		}
	}
}

func TestUpgradeCheckNeedsTheClusterFileForPublicPorts(t *testing.T) {
	c, program := &cluster{Cluster: new(remote.Cluster)}, &stored.Binary{FormatLevel: rollout.NewestFormat}
	status := &admin.Status{Self: admin.Member{ID: 1, Peer: "192.0.2.1:7101"}}
	err := c.checkPreviousRelease(program, status, new(admin.UpgradeCheckResponse))
	if err == nil || !strings.Contains(err.Error(), "--config") {
		t.Errorf("got %v, want a request for the cluster file", err)
	}
}

func TestUpgradeCheckPredictsAnOldWAL(t *testing.T) {
	const warning = "the node started on a WAL that the restore did not write, and may serve the state from before the restore"
	status := &admin.Status{Self: admin.Member{ID: 1}, Warnings: []string{warning}}
	for program, want := range map[rollout.Format]int{rollout.Format06: 0, rollout.NewestFormat: 1} {
		var check admin.UpgradeCheckResponse
		err := clusterWithFile(t, "127.0.0.1", "").checkPreviousRelease(&stored.Binary{FormatLevel: program}, status, &check)
		if err != nil || len(check.Rejections) != want {
			t.Errorf("format level %v: got %+v, %v, want %d rejections", program, check, err, want)
		}
	}
}
