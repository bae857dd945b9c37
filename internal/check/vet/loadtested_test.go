package vet_test

import (
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/check/vet"
	"github.com/connectraft/connect/internal/test/fulltest"
)

func TestCommandOfAnInternalTestIsChecked(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	source, err := vet.LoadTested(t.Context(), "testdata/jobs")
	if err != nil {
		t.Fatal(err)
	}
	findings, err := source.CheckBolt(vet.Command{Name: "inspect", IsRead: true})
	if err != nil || len(findings) != 1 || !strings.Contains(findings[0].Problem, "Tx.Size") {
		t.Errorf("got %v, %v, want one finding for Tx.Size", findings, err)
	}
}
