package cli

import (
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"text/tabwriter"

	"golang.org/x/term"

	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/system/escape"
)

// Table aligns columns to the left.
type Table struct{ w *tabwriter.Writer }

func NewTable(w io.Writer) Table { return Table{tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)} }

// Line adds a row.
func (t Table) Line(cells ...any) {
	words := make([]string, len(cells))
	for i, cell := range cells {
		words[i] = overview.Line(fmt.Sprint(cell))
	}
	_, _ = fmt.Fprintln(t.w, strings.Join(words, "\t")) // errors show at Flush
}

func (t Table) Flush() error { return t.w.Flush() }

// Flush writes out what the output of a command has buffered.
func Flush(w io.Writer) error {
	if b, ok := escape.Raw(w).(interface{ Flush() error }); ok {
		return b.Flush()
	}
	return nil
}

// Printable escapes what a terminal would interpret, except for the ends of lines.
func Printable(text string) string {
	lines := strings.Split(strings.NewReplacer("\t", "    ", "\r\n", "\n").Replace(text), "\n")
	for i := range lines {
		lines[i] = overview.Line(lines[i])
	}
	return strings.Join(lines, "\n")
}

// QuotedWord quotes a word of a client unless it is plain.
func QuotedWord(text string) string {
	if quoted := strconv.Quote(text); text == "" || len(quoted) != len(text)+2 || strings.Contains(text, " ") {
		return quoted
	}
	return text
}

func IsTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}
