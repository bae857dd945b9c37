package server_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

func TestScrubFindsCorruptionInAnIdleGroup(t *testing.T) {
	fulltest.Only(t)
	type customers struct {
		Names statemachine.Map[string, bool]
	}
	store := statemachine.Write("store", func(s *customers, _ statemachine.Meta, name string) (bool, error) {
		s.Names.Set(name, true)
		return true, nil
	})
	onDirectory(t, func(d directory) {
		d.cfg.State.Storage = "disk"
		d.cfg.Raft.Tick = time.Second // makes an hour of virtual time cheap
		service := server.Typed(func() *customers { return new(customers) }, store)
		d.runs(service, sent(store, "ann"), sent(store, "bob"), sent(store, "eve"))
		d.runs(service, advanceVirtualTime, func(t *testing.T, s *server.Server) {
			if strings.Contains(metricsText(t, d.cfg, "/metrics"), "connect_state_scrubbed_bytes_total 0\n") {
				t.Error("no scrub after the start")
			}
			file, err := os.OpenFile(filepath.Join(d.cfg.Node.Data, "state", "1", "maps.db"), os.O_RDWR, 0)
			d.must(err)
			contents, err := os.ReadFile(file.Name())
			d.must(err)
			_, err = file.Write(bytes.ReplaceAll(contents, []byte("bob"), []byte("cob")))
			d.must(errors.Join(err, file.Close()))

			group := s.Node().Group(1)
			time.Sleep(50 * time.Minute) // in virtual time
			d.must(group.Ready())
			time.Sleep(10 * time.Minute)
			if err := group.Ready(); err == nil || !strings.Contains(err.Error(), statemachine.ErrCorrupt.Error()) {
				t.Errorf("got %v, want corruption", err)
			}
		})
	})
}
