package slow

import "testing"

// The literals are heartbeat reports of release 0.7. Never change them.
func TestRelease07ReportFlags(t *testing.T) {
	delays := Delays{Sync: 1, Late: 300}
	for encoded, report := range map[string]Report{
		"\x01\xac\x02\x0a": {Delays: delays, Avoids: true, Fallback: true},
		"\x01\xac\x02\x10": {Delays: delays, CutOff: true},
	} {
		if got := report.Append(nil); string(got) != encoded {
			t.Errorf("%+v is encoded as %q, want %q", report, got, encoded)
		}
		if got, _ := ParseReport([]byte(encoded)); got == nil || *got != report {
			t.Errorf("ParseReport(%q) = %+v, want %+v", encoded, got, report)
		}
	}
}
