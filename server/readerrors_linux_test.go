package server_test

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/connectraft/connect/internal/system/datadir"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
)

// A symbolic link to itself stands in for an I/O error: every access fails, also for root.
func TestUnreadableFileFailsTheStart(t *testing.T) {
	onDirectory(t, func(d directory) {
		d.cfg.State.Storage = "disk"
		service, self := meteringService(nil), d.cfg.Self()
		d.runs(service, sent(meterUse, "customer"))

		for _, name := range []string{"types", "outcomes", datadir.Restoring, "state", "state/1/maps.db", "state/1/doubted"} {
			path, saved := filepath.Join(d.cfg.Node.Data, name), filepath.Join(d.TempDir(), "saved")
			d.must(errors.Join(vfs.IgnoreMissing(os.Rename(path, saved)), os.Symlink(path, path)))

			s, err := server.OpenWith(d.cfg, service, server.Options{
				Dialer:         nettest.Dialer(d.T),
				PeerListener:   nettest.ListenAt(d.T, self.Peer),
				ClientListener: nettest.ListenAt(d.T, self.Client),
				AdminListener:  nettest.ListenAt(d.T, self.Admin),
			})
			if err == nil {
				d.must(s.Close())
			}
			if !errors.Is(err, syscall.ELOOP) {
				d.Errorf("%s: got %v, want ELOOP", name, err)
			}
			d.must(errors.Join(os.Remove(path), vfs.IgnoreMissing(os.Rename(saved, path))))
		}
		d.runs(service, hasUsage("customer", 1))
	})
}
