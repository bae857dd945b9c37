package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/cmd/connect/internal/clusterfile"
	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/config"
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

// checkOldMember returns the findings for a member of 0.13 on loopback, and a program of this release.
func checkOldMember(t *testing.T, file string, status admin.Status, program stored.Binary) (check admin.UpgradeCheckResponse) {
	t.Helper()
	status.Self.ID, program.FormatLevel = 1, rollout.NewestFormat
	if err := clusterWithFile(t, "127.0.0.1", file).checkPreviousRelease(&program, &status, &check); err != nil {
		t.Fatal(err)
	}
	return check
}

// The texts are those of release 0.13.
func TestUpgradeCheckPredictsTheEffectOfWarnings(t *testing.T) {
	for text, want := range map[string]struct{ rejections, notes int }{
		"the node started on a WAL that the restore did not write, and may serve the state from before the restore. If": {1, 0},
		"a replay has changed the result of an acknowledged write. If you have edited a write or the constructor":       {1, 0},
		"group 7 has the ID of a removed group: a restart deletes its data unless it starts before group 1. Copy":       {1, 0},
		"the state machine's Open, Commit and Close are never called, and a restart applies commands again; wrap":       {1, 0},
		`main.State.Home has a url.URL that rejected the output of its own marshal method ("invalid. Host"), so`:        {0, 1},
		"main.State.Last shares a value of type main.Item with another part of the state, and a restart":                {0, 1},
		"main.State.At has a time.Time with a time zone, and a restart from a snapshot drops the zone. Store UTC":       {0, 1},
		"a shard has stored an event of a feed topic of another shard. Consumers that are routed by the topic":          {0, 1},
		"this node has the data of groups that are neither served nor backed up":                                        {0, 0},
	} {
		check := checkOldMember(t, "", admin.Status{Warnings: []string{text}}, stored.Binary{})
		if len(check.Rejections) != want.rejections || len(check.Notes) != want.notes {
			t.Errorf("%s: got %+v, want %+v", text, check, want)
		}
	}
}

func TestUpgradeCheckPredictsNothingWithinOneRelease(t *testing.T) {
	for release, program := range map[string]rollout.Format{"": rollout.Format06, "0.14": rollout.NewestFormat} {
		status := &admin.Status{Self: admin.Member{ID: 1}, Release: release, Memory: admin.Memory{LiveBytes: 1 << 20},
			Warnings: []string{"the node started on a WAL that the restore did not write"}}
		var check admin.UpgradeCheckResponse
		err := clusterWithFile(t, "127.0.0.1", "").checkPreviousRelease(&stored.Binary{FormatLevel: program}, status, &check)
		hasWantedNotes := len(check.Notes) == 1 && strings.Contains(check.Notes[0], "built with Connect 0.13")
		if release != "" {
			hasWantedNotes = len(check.Notes) == 0
		}
		if err != nil || len(check.Rejections) > 0 || !hasWantedNotes {
			t.Errorf("format level %v: got %+v, %v, want only a note if the program is old", program, check, err)
		}
	}
}

func TestUpgradeCheckPredictsFromStatusAndClusterFile(t *testing.T) {
	shared, twoGroups := stored.Binary{SharesState: true}, admin.Status{Summary: admin.Summary{Groups: 2}}
	for name, test := range map[string]struct {
		file            string
		status          admin.Status
		program         stored.Binary
		rejection, note string
	}{
		"a divergence":            {status: admin.Status{Differing: []uint64{1}}, rejection: "diverged"},
		"one state, two groups":   {status: twoGroups, program: shared, rejection: "same state"},
		"one state, shards":       {status: admin.Status{Sharding: new(admin.Sharding)}, program: shared, rejection: "same state"},
		"one state, one group":    {status: admin.Status{Summary: admin.Summary{Groups: 1}}, program: shared},
		"two states, two groups":  {status: twoGroups},
		"the limit of the cgroup": {status: admin.Status{Memory: admin.Memory{LiveBytes: 300 << 20}}, note: "live heap of 300"},
		"the old timeout":         {file: "[limits]\nrequest_timeout = '10s'\n", note: "request_timeout"},
		"the old threshold":       {file: "[snapshot]\nentries = 10000\n", note: "snapshot.entries"},
		"other values":            {file: "[snapshot]\nentries = 500\n[limits]\nrequest_timeout = '9s'\n"},
	} {
		check := checkOldMember(t, test.file, test.status, test.program)
		if !hasOnly(check.Rejections, test.rejection) || !hasOnly(check.Notes, test.note) {
			t.Errorf("%s: got %+v, want the rejection %q and the note %q", name, check, test.rejection, test.note)
		}
	}
}

func TestUpgradeCheckPredictsIndentedPEM(t *testing.T) {
	const indented = "  -----BEGIN CERTIFICATE-----\n  AAAA\n  -----END CERTIFICATE-----\n"
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "node1.pem"), []byte(indented), 0o600); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "node{id}.pem")
	cfg := config.Default()
	cfg.TLS.Cert, cfg.TLS.Key, cfg.TLS.CA = path, path, path

	for id, want := range map[uint64]string{1: "indented", 2: ""} { // only member 2 has its files
		var check admin.UpgradeCheckResponse
		predictFromConfig(cfg, id, &check)
		if !hasOnly(check.Rejections, want) {
			t.Errorf("member %d: got %+v, want the rejection %q", id, check, want)
		}
	}
}

// hasOnly reports whether list is one text with phrase, or is empty like phrase.
func hasOnly(list []string, phrase string) bool {
	if phrase == "" {
		return len(list) == 0
	}
	return len(list) == 1 && strings.Contains(list[0], phrase)
}
