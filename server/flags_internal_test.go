package server

import (
	"flag"
	"io"
	"strings"
	"testing"
)

func TestWithFlags(t *testing.T) {
	flags := flag.NewFlagSet("", flag.ContinueOnError)
	retries, dry := flags.Int("retries", 3, "number of retries"), flags.Bool("dry", false, "")
	expect := func(args string, code int, text string) {
		t.Helper()
		var stderr strings.Builder
		got := run(t.Context(), "shop", strings.Fields(args), Service{}.WithFlags(flags), io.Discard, &stderr, io.Discard)
		if got != code || !strings.Contains(stderr.String(), text) {
			t.Errorf("%s: got exit code %d and %q, want %d and %q", args, got, &stderr, code, text)
		}
	}
	expect("-h", 0, "number of retries (default 3)")
	expect("-retries many", exitConfig, `invalid value "many" for flag -retries`)
	expect("-dry -version -retries 5", 0, "")
	if *retries != 5 || !*dry {
		t.Errorf("got -retries=%d -dry=%t", *retries, *dry)
	}
	flags.String("data", "", "")
	expect("-version", exitConfig, "flag -data is already defined by server.Main")
}
