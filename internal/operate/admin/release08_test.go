package admin_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/system/errcode"
)

// The literals are the fields that release 0.8 added to a node's status. Never change them.
func TestRelease08Status(t *testing.T) {
	fields := []string{`"not_ready_code":"replaying"`, `"certificates_rejected":true`, `"stepped_down":true`}
	encoded, err := json.Marshal(admin.Status{NotReadyCode: errcode.Replaying, CertificatesRejected: true, SteppedDown: true})
	for _, field := range fields {
		if !strings.Contains(string(encoded), field) || err != nil {
			t.Errorf("got %s, %v, want the field %s", encoded, err, field)
		}
	}

	var got admin.Status
	err = json.Unmarshal([]byte("{"+strings.Join(fields, ",")+"}"), &got)
	if got.NotReadyCode != errcode.Replaying || !got.CertificatesRejected || !got.SteppedDown || err != nil {
		t.Errorf("got %+v, %v, want all of %s", got, err, fields)
	}
}
