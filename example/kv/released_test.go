package main

import (
	"testing"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/releasetest"
)

// TestDataOfEveryRelease starts three members on the directories that each release has left, one of
// them behind. Each must respond as that release did, also after a rejoin with an empty directory.
func TestDataOfEveryRelease(t *testing.T) {
	const root = "../.."
	for _, release := range releasetest.List(t, root) {
		t.Run(release.Version, func(t *testing.T) {
			releasetest.OnlyIfFull(t, release, releasetest.List(t, root))
			archive := releasetest.Archive(root, "kv", release.Version)
			recording := releasetest.Unpack[[]releasetest.RedisRead](t, archive)

			nettest.Virtual(t, func(t *testing.T) {
				c := recording.Start(t, service(), func(*config.Config) {})
				for _, member := range c.Members {
					requireRecordedReplies(t, member, recording.Responses)
				}

				c.Rejoin(1)
				requireRecordedReplies(t, c.Members[1], recording.Responses)
			})
		})
	}
}

func requireRecordedReplies(t *testing.T, member config.Member, reads []releasetest.RedisRead) {
	t.Helper()
	if len(reads) == 0 {
		t.Fatal("the recording has no reads")
	}
	for _, read := range reads {
		var got string
		releasetest.Retry(t, func() (err error) {
			got, err = releasetest.Redis(t, member.Client, read.Commands...)
			return err
		})
		if got != read.Reply {
			t.Fatalf("member %d, %q: got %q, want %q", member.ID, read.Commands, got, read.Reply)
		}
	}
}
