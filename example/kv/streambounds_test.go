package main

import (
	"fmt"
	"strings"
	"testing"
)

// Name lengths are limited, because names are compared on each delivery, and a blocked XREADGROUP repeats the group's name per stream.
func TestGroupAndConsumerNamesAreBounded(t *testing.T) {
	s, longest, rejected := newStore(), strings.Repeat("n", nameBytesMax), "error: "+errLongName.Error()
	expectAt(t, s, 0, "xgroup create s "+longest+"x 0 mkstream", rejected, "exists s", "0",
		"xgroup create s g 0 mkstream", "OK", "xadd s 1 f v", "1-0",
		"xgroup createconsumer s g "+longest+"x", rejected,
		"xreadgroup group g "+longest+"x streams s >", rejected,
		"xclaim s g "+longest+"x 0 1 force", rejected,
		"xautoclaim s g "+longest+"x 0 0", rejected,
		"xinfo consumers s g", "[]",
		"xgroup create s "+longest+" $", "OK", "xgroup createconsumer s g "+longest, "1")
	const streams = poppedBytesMax / nameBytesMax
	got := run(s, "xreadgroup group "+longest+" ann block 0 streams"+strings.Repeat(" s", streams)+strings.Repeat(" >", streams))
	if got != "error: "+errTooManyStreams.Error() {
		t.Errorf("XREADGROUP on %d streams = %v, want errTooManyStreams", streams, got)
	}
}

// XADD must reject an entry that is too large for a response. A script can build one, because it is not bound by the command size limit.
func TestOversizedStreamEntryIsRejected(t *testing.T) {
	expectAt(t, newStore(), 0, fmt.Sprint("setrange half ", poppedBytesMax/2, " x"), fmt.Sprint(poppedBytesMax/2+1),
		"eval return(redis.pcall('xadd','s','*',redis.call('get','half'),redis.call('get','half')).err) 0",
		errLargeEntry.Error(), "exists s", "0")
}

// The cost of these commands is not reflected in the size of their arguments or responses.
func TestScriptsAreChargedForInternalWork(t *testing.T) {
	const size = 2000
	s := newStore()
	run(s, "xgroup create s g 0 mkstream")
	for i := range size {
		run(s, "xadd s * f v")
		run(s, fmt.Sprint("xgroup createconsumer s g c", i))
	}
	for _, line := range []string{"xreadgroup group g ann streams s >", "rpush names large", "setrange large 1048575 x"} {
		run(s, line)
	}
	for line, least := range map[string]spent{
		"xautoclaim s g bob 1000 0 count 1000":  {steps: size},
		"xpending s g":                          {steps: size},
		"sort names by * alpha":                 {steps: 1 << 20 / bytesPerStep},
		"sort names by nosort get * store copy": {bytes: 1 << 20},
	} {
		c, call, err := commands.resolve(strings.Fields(line))
		if err != nil {
			t.Fatal(err)
		}
		var paid spent
		r := request{Command: call, store: s, meter: &paid, inScript: true}
		r.selectDatabase(0)
		if _, err := r.runMetered(c); err != nil || paid.steps < least.steps || paid.bytes < least.bytes {
			t.Errorf("%s: got %v and a cost of %+v, want at least %+v", line, err, paid, least)
		}
	}
}

// spent is a meter without a limit.
type spent struct{ steps, bytes int }

func (s *spent) Spend(steps, bytes int) { s.steps, s.bytes = s.steps+steps, s.bytes+bytes }
