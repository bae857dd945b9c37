package main

import (
	"fmt"
	"strings"
	"testing"
)

// A short command must not keep the nodes busy for long, and must change nothing if it is rejected.
func TestWorkIsBounded(t *testing.T) {
	s := newStore()
	for _, line := range []string{"setrange large 1048575 x", "setrange long 8192 x", "pfadd sketch x", "set target stays",
		"rpush names" + strings.Repeat(" large", 257)} {
		run(s, line)
	}
	for _, step := range []struct {
		line string
		want error
	}{
		{fmt.Sprint("setbit target ", 8*stringBytesMax, " 1"), errTooLong},
		{fmt.Sprint("bitfield target set u1 0 1 set u2 ", 8*stringBytesMax-1, " 1"), errTooLong},
		{"bitop or target" + strings.Repeat(" large", 257), errWorkLimit},
		{"lcs long long", errLCSTooLong},
		{"pfcount" + strings.Repeat(" sketch", 16385), errWorkLimit},
		{"sort names by * alpha store target", errWorkLimit},
		{"sort names by nosort get " + strings.Repeat("x", 1<<20) + " store target", errWorkLimit},
		{"sort names by nosort get * store target", errResponseTooLarge},
	} {
		if got := run(s, step.line); got != "error: "+step.want.Error() || run(s, "get target") != "stays" {
			t.Errorf("%.50s = %.80v, target = %.20q; want a limit error and an unchanged target", step.line, got, run(s, "get target"))
		}
	}
}
