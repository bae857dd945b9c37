package walcmd

import (
	"fmt"
	"io"
	"time"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/internal/operate/overview"
)

// progress tells on stderr how far a long reading is: on a terminal in one line that is written
// over, elsewhere in a line every few seconds. A short reading says nothing.
type progress struct {
	w        io.Writer
	terminal bool
	last     time.Time
	shown    bool
}

const (
	progressTerminalPeriod = 500 * time.Millisecond
	progressPeriod         = 5 * time.Second
)

func newProgress(w io.Writer, began time.Time) *progress {
	return &progress{w: w, terminal: cli.IsTerminal(w), last: began}
}

// show is called now and then with the bytes read and the bytes to read.
func (p *progress) show(done, total int64) {
	period := progressPeriod
	if p.terminal {
		period = progressTerminalPeriod
	}
	if now := time.Now(); now.Sub(p.last) >= period {
		p.last = now
	} else {
		return
	}
	line := fmt.Sprintf("%s of %s read (%d %%)", overview.Bytes(done), overview.Bytes(total),
		done*100/max(total, 1))
	if p.terminal {
		_, _ = fmt.Fprintf(p.w, "\r\x1b[K%s", line)
		p.shown = true
		return
	}
	_, _ = fmt.Fprintln(p.w, line)
}

// clear takes the line away.
func (p *progress) clear() {
	if p.shown {
		_, _ = fmt.Fprint(p.w, "\r\x1b[K")
	}
}
