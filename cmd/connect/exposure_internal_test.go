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

func TestUpgradeCheckRejectsOpenPorts(t *testing.T) {
	const previous, newest = rollout.Format06, rollout.NewestFormat
	for name, test := range map[string]struct {
		member, program       rollout.Format
		host, users, variable string
		want                  int // open ports
	}{
		"an open member":     {previous, newest, "192.0.2.1", "none", "", 3},
		"users without TLS":  {previous, newest, "192.0.2.1", "0123abcd", "", 1},
		"the variable":       {previous, newest, "192.0.2.1", "none", "true", 0},
		"loopback":           {previous, newest, "127.0.0.1", "none", "", 0},
		"no new release":     {previous, previous, "192.0.2.1", "none", "", 0},
		"an upgraded member": {newest, newest, "192.0.2.1", "none", "", 0},
	} {
		t.Setenv("CONNECT_LISTEN_INSECURE", test.variable)
		status := &admin.Status{UsersFingerprint: test.users,
			Formats: &admin.Formats{Supported: int(test.member)},
			Self:    admin.Member{Peer: test.host + ":1", Client: test.host + ":2", Admin: test.host + ":3"}}

		if test.member == newest {
			status.Release = newest.String()
		}

		var check admin.UpgradeCheckResponse
		c := &cluster{Cluster: new(remote.Cluster)}
		c.checkPreviousRelease(&stored.Binary{FormatLevel: test.program}, status, &check)
		hasAdvice := strings.Contains(check.Advice, "CONNECT_LISTEN_INSECURE")
		if len(check.Rejections) != test.want || hasAdvice != (test.want > 0) {
			t.Errorf("%s: got %+v, want %d rejections", name, check, test.want)
		}
	}
}

func TestUpgradeCheckRejectsInsecureKeyForPreviousRelease(t *testing.T) {
	text, err := clusterfile.Generate("main", "data", []string{"127.0.0.1"}, false)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "cluster.toml")
	if err := os.WriteFile(file, []byte(text+"[listen]\ninsecure = true\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := &cluster{Cluster: &remote.Cluster{Command: new(cobra.Command), File: file}}
	if err := c.Locate(); err != nil {
		t.Fatal(err)
	}

	const previous, newest = rollout.Format06, rollout.NewestFormat
	for name, test := range map[string]struct {
		release string // of the member
		program rollout.Format
		want    int // rejections
	}{
		"an upgrade":     {"", newest, 1},
		"a downgrade":    {newest.String(), previous, 1},
		"no old release": {newest.String(), newest, 0},
	} {
		var check admin.UpgradeCheckResponse
		status := &admin.Status{Release: test.release, Self: admin.Member{ID: 1}}
		c.checkPreviousRelease(&stored.Binary{FormatLevel: test.program}, status, &check)
		if len(check.Rejections) != test.want {
			t.Errorf("%s: got %+v, want %d rejections", name, check, test.want)
		}
	}
}
