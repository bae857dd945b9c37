package dev

import (
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/overview"
)

func TestWarningIsPrintedOncePerBinary(t *testing.T) {
	var out strings.Builder
	d := &dev{out: &out}
	rows := []overview.Row{{ID: 1, Warnings: []string{"shared"}}, {ID: 2, Warnings: []string{"shared"}}}

	for range 2 {
		d.reportWarnings(rows[:1])
		d.reportWarnings(rows)
		d.health.reset()
	}
	if got := out.String(); got != "warning: shared\nwarning: shared\n" {
		t.Errorf("got %q, want one warning for each of two binaries", got)
	}
}
