package main

import (
	"strings"
	"testing"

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
