package wire_test

import (
	"bytes"
	"encoding/hex"
	"testing"

	"github.com/connectraft/connect/internal/protocol/wire"
)

// The literals are the frames with which release 0.12 requests and sends a rejection notice. Never change them.
func TestRelease012RejectionNotice(t *testing.T) {
	const (
		probe  = "1b0000003f961993" + "0700000000000000" + "02" + "ffffffffffffffffff01" + "03" + "11" + "666f6c6c6f77"
		notice = "130000005b668994" + "0800000000000000" + "03" + "11" + "0000000000000000" + "00"
	)
	for want, f := range map[string]wire.Frame{
		probe:  wire.CanWatch(7),
		notice: {ID: 8, Kind: wire.Reply, Status: wire.RejectionNotice},
	} {
		if got := hex.EncodeToString(wire.AppendFrame(nil, f)); got != want {
			t.Errorf("%+v is encoded as %s, want %s", f, got, want)
		}

		encoded, _ := hex.DecodeString(want)
		got, err := wire.ReadFrame(bytes.NewReader(encoded), 1<<10)
		requestsNotices := got.IsWatchProbe() && got.Bound == 17
		if err != nil || requestsNotices != f.IsWatchProbe() || got.Status != f.Status {
			t.Errorf("%s is decoded as %+v, %v, want %+v", want, got, err, f)
		}
	}
}
