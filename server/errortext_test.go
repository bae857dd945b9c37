package server_test

import (
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

var errUnprintable = errors.New("one\ntwo\u202ethree")

// quotingJournal returns errUnprintable from the method whose name is in failing.
type quotingJournal struct {
	storedJournal
	failing *atomic.Value
}

func (j *quotingJournal) Open(dir string) ([]statemachine.Record, error) {
	if j.failing.Load() == "Open" {
		return nil, errUnprintable
	}
	return j.storedJournal.Open(dir)
}

func (j *quotingJournal) Commit(changed []statemachine.Record) error {
	if j.failing.Load() == "Commit" {
		return errUnprintable
	}
	return j.storedJournal.Commit(changed)
}

// unencodableJournal is in memory, so that a request for a snapshot calls Snapshot.
type unencodableJournal struct{ Journal }

func (j *unencodableJournal) Snapshot(w io.Writer) error {
	if len(j.data) > 0 {
		return errUnprintable
	}
	return j.Journal.Snapshot(w)
}

func TestMachineErrorsStayOnOneLine(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		var failing atomic.Value
		service := server.New(func() *quotingJournal { return &quotingJournal{failing: &failing} })
		wantPrintable := func(err error) {
			t.Helper()
			if err == nil || !strings.Contains(err.Error(), "one two three") {
				t.Errorf("%s failed with %q, want a printable text", failing.Load(), err)
			}
		}

		inMemory := server.New(func() *unencodableJournal { return new(unencodableJournal) })
		for method, service := range map[string]server.Service{"Snapshot": inMemory, "Commit": service} {
			s := servertest.Start(t, service, 1).Servers[0]
			appendToJournal(t, s, "x")
			failing.Store(method)
			wantPrintable(snapshotJournal(t, s))
		}

		failing.Store("Open")
		cfg, err := config.Load(writeConfig(t, t.TempDir(), ""), config.Overrides{})
		if err != nil {
			t.Fatal(err)
		}
		_, err = server.OpenWith(cfg, service, server.Options{
			Dialer:         nettest.Dialer(t),
			PeerListener:   nettest.ListenAt(t, cfg.Self().Peer),
			ClientListener: nettest.ListenAt(t, cfg.Self().Client),
			AdminListener:  nettest.ListenAt(t, cfg.Self().Admin),
		})
		wantPrintable(err)
	})
}
