package dev

import (
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/system/warnings"
)

func TestWarningIsPrintedOncePerBinary(t *testing.T) {
	var out strings.Builder
	d := &dev{out: &out}
	shared := []warnings.Warning{{Text: "shared"}}
	rows := []overview.Row{{ID: 1, WarningDetails: shared}, {ID: 2, WarningDetails: shared}}

	for range 2 {
		d.reportWarnings(rows[:1])
		d.reportWarnings(rows)
		d.health.reset()
	}
	if got := out.String(); got != "warning: shared\nwarning: shared\n" {
		t.Errorf("got %q, want one warning for each of two binaries", got)
	}
}

func TestPausedEffectsArePrintedOnce(t *testing.T) {
	var out strings.Builder
	d := &dev{out: &out}
	paused := []admin.Effect{{Name: "mail", Paused: true}}

	d.reportWarnings([]overview.Row{{Role: "follower", Healthy: true, Effects: paused}, {Role: "leader", Effects: paused},
		{Role: "leader", Healthy: true, Effects: []admin.Effect{{Name: "mail"}}}})
	if out.Len() > 0 {
		t.Errorf("got %q, but only members that may lag report a pause", &out)
	}

	for range 2 {
		d.reportWarnings([]overview.Row{{Role: "leader", Healthy: true, Effects: paused}})
	}
	if strings.Count(out.String(), "run connect effects resume") != 1 {
		t.Errorf("got %q, want one warning", &out)
	}
}
