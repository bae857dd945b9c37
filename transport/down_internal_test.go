package transport

import (
	"io"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestDownDetector(t *testing.T) {
	type attempt struct {
		lasted time.Duration
		err    error
	}
	broken, refused := attempt{time.Second, io.EOF}, attempt{0, syscall.ECONNREFUSED}
	for name, c := range map[string]struct {
		attempts []attempt
		interval time.Duration
		want     bool
	}{
		"refused":                     {[]attempt{broken, refused, refused}, downAfter, true},
		"closed before the handshake": {[]attempt{broken, {0, io.EOF}, {0, syscall.ECONNRESET}}, downAfter, true},
		"refused briefly":             {[]attempt{broken, refused, refused}, downAfter / 4, false},
		"refused once":                {[]attempt{broken, refused}, downAfter, false},
		"never connected":             {[]attempt{refused, refused, refused}, downAfter, false},
		"closed by this node":         {[]attempt{{time.Second, errAbandoned}, refused, refused}, downAfter, false},
		"timeouts":                    {[]attempt{broken, {0, os.ErrDeadlineExceeded}, {0, os.ErrDeadlineExceeded}}, downAfter, false},
		"rejected handshake":          {[]attempt{broken, refused, {0, &refusedError{}}, refused}, downAfter, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			var d downDetector
			for _, a := range c.attempts {
				time.Sleep(c.interval)
				d.observe(a.lasted, a.err)
			}
			if d.isDown() != c.want {
				t.Errorf("%s: unexpected isDown() = %t", name, d.isDown())
			}
		})
	}
}

func TestWinsockErrorsCountAsRefusedDials(t *testing.T) {
	const aborted, reset, timedOut, refused = 10053, 10054, 10060, 10061
	for errno, want := range map[syscall.Errno]bool{aborted: true, reset: true, refused: true, timedOut: false} {
		if got := isRefusedDial(os.NewSyscallError("connectex", errno)); got != want {
			t.Errorf("isRefusedDial(%d) = %t, want %t", errno, got, want)
		}
	}
}
