package main

import (
	"strings"
	"testing"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/internal/test/fulltest"
)

func TestVet(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	for _, c := range []struct {
		pattern string
		code    int
		want    string
	}{
		{"../../example/seats", cli.ExitOK, ""},
		{"./missing", cli.ExitUsage, "missing"},
		{"../../internal/check/vet/testdata/till", cli.ExitFailed, "shop.go:"},
	} {
		var out strings.Builder
		if code := run(t.Context(), []string{"vet", c.pattern}, &out, &out); code != c.code || !strings.Contains(out.String(), c.want) {
			t.Errorf("%s: got exit code %d and %q, want %d and %q", c.pattern, code, &out, c.code, c.want)
		}
	}
}

func TestVetAdvice(t *testing.T) {
	fulltest.Only(t)
	for advice, want := range map[string]int{"": cli.ExitOK, "fail": cli.ExitFailed} {
		t.Setenv("CONNECT_ADVICE", advice)
		var out strings.Builder
		code := run(t.Context(), []string{"vet", "../../internal/check/vet/testdata/advice"}, &out, &out)
		if code != want || strings.HasPrefix(out.String(), "warning: ") != (want == cli.ExitOK) {
			t.Errorf("CONNECT_ADVICE=%s: got exit code %d and %q, want %d", advice, code, &out, want)
		}
	}
}

func TestVetAcceptsMapOrderEvenIfAdviceFails(t *testing.T) {
	fulltest.Only(t)
	t.Setenv("CONNECT_ADVICE", "fail")
	var out strings.Builder
	code := run(t.Context(), []string{"vet", "--strict", "../../internal/check/vet/testdata/orderfree"}, &out, &out)
	if code != cli.ExitOK || !strings.HasPrefix(out.String(), "warning: ") {
		t.Errorf("got exit code %d and %q, want only warnings", code, &out)
	}
}
