package errcode

import (
	"errors"
	"fmt"
	"io"
	"testing"
)

func TestCodeSurvivesWrapping(t *testing.T) {
	err := fmt.Errorf("group 1: %w", LogCorrupted.Errorf("read: %w", io.EOF))
	if Of(err) != LogCorrupted || !errors.Is(err, io.EOF) || err.Error() != "group 1: read: EOF" {
		t.Errorf("got %q with code %q", err, Of(err))
	}
	if got := Of(errors.New("WRONGPASS")); got != Other {
		t.Errorf("Of(error without a code) = %q, want Other", got)
	}
}

func TestMessageIsUsedOnlyWithoutACode(t *testing.T) {
	released := map[Code]string{
		StartupBlocked:     "cannot start yet: listen tcp 127.0.0.1:7001: bind: address already in use",
		WrongPassword:      "WRONGPASS invalid username-password pair or user is disabled.",
		UntrustedCA:        "the certificate is not signed by a CA that is trusted here",
		LogCorrupted:       "group 1: the log is damaged, asking the other members (no answer from 1): wal: damage",
		SnapshotsLost:      "group 1: the log begins at index 9 and its snapshots are lost, asking the other members for one",
		SegmentsRenamed:    "wal has files that look like segments renamed or compressed by another program",
		RejectsPeers:       "no leader; this node refuses others (1 2)",
		AheadOfLeader:      "replica: the leader lacks entries that this node has committed",
		IncompatibleBinary: `statemachine: this program does not know the command "pop" at index 9`,
		GroupFailed:        "group 7: node: group failed: EOF",
		Panic:              `panic in the state machine: command "pop", index 9, main.go:11: no jobs`,
	}
	if len(released) != len(legacyTexts) {
		t.Errorf("%d messages for %d legacy texts", len(released), len(legacyTexts))
	}
	for want, message := range released {
		for code := range released {
			if got := code.Matches("", message); got != (code == want) {
				t.Errorf("%s.Matches(%q) = %v", code, message, got)
			}
		}
		if want.Matches(Other, message) || !want.Matches(want, "reworded") {
			t.Errorf("%s: the message overrides the reported code", want)
		}
		if CertExpired.Matches("", message) {
			t.Errorf("a code without a legacy text matches %q", message)
		}
	}
}
