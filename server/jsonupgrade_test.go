package server_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/check/typecheck"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
)

type (
	sameNameArgs struct {
		Name  string `json:"title"`
		Title string
	}
)

// runsOn013 leaves the record as release 0.13 does, whose Program is the bare digest.
func (d directory) runsOn013() {
	d.Helper()
	record, err := typecheck.Read(d.cfg.Node.Data)
	d.must(err)
	if record.Program == record.Digest() {
		d.Fatal("release 0.13 would find its own digest, and keep this record")
	}

	record.Program = record.Digest()
	line, _ := json.Marshal(record)
	d.must(os.WriteFile(d.record(), fmt.Appendf(nil, "%s\n%08x\n", line, crc32.ChecksumIEEE(line)), 0o600))
}

// rejectsHTTP checks that a service does not start with an HTTP port, and leaves the record unchanged.
func (d directory) rejectsHTTP(service server.Service, want string) {
	d.Helper()
	before, _ := os.ReadFile(d.record())
	self := d.cfg.Self()
	s, err := server.OpenWith(d.cfg, service, server.Options{Dialer: nettest.Dialer(d.T),
		PeerListener: nettest.ListenAt(d.T, self.Peer), ClientListener: nettest.ListenAt(d.T, self.Client),
		AdminListener: nettest.ListenAt(d.T, self.Admin), HTTPListener: nettest.ListenAt(d.T, self.HTTP)})
	if err == nil {
		d.Fatal(errors.Join(errors.New("OpenWith succeeded, want an error"), s.Close()))
	}
	if after, _ := os.ReadFile(d.record()); !strings.Contains(err.Error(), want) || !bytes.Equal(before, after) {
		d.Errorf("got %v, want %q and an unchanged record", err, want)
	}
}

func TestOnlyAnHTTPPortNeedsSafeJSON(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		d := directory{t, anyPort(t)}
		d.rejectsHTTP(racks[rack, sameNameArgs](), `two fields have the JSON name "title"`)
		d.cfg.Members[0].HTTP = ""
		d.runs(racks[rack, sameNameArgs](), touched)
	})
}
