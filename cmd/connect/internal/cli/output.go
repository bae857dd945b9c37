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

// Table prints rows in left-aligned columns.
type Table struct{ w *tabwriter.Writer }

func NewTable(w io.Writer) Table { return Table{tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)} }

// Line adds a row.
func (t Table) Line(cells ...any) {
	texts := make([]string, len(cells))
	for i, cell := range cells {
		texts[i] = overview.Line(fmt.Sprint(cell))
	}
	_, _ = fmt.Fprintln(t.w, strings.Join(texts, "\t")) // Flush reports write errors
}

func (t Table) Flush() error { return t.w.Flush() }

// Flush flushes a command's output if it is buffered.
func Flush(w io.Writer) error {
	if b, ok := escape.Raw(w).(interface{ Flush() error }); ok {
		return b.Flush()
	}
	return nil
}

// Printable escapes terminal control characters other than newlines.
func Printable(text string) string {
	lines := strings.Split(strings.NewReplacer("\t", "    ", "\r\n", "\n").Replace(text), "\n")
	for i := range lines {
		lines[i] = overview.Line(lines[i])
	}
	return strings.Join(lines, "\n")
}

// QuoteArg quotes a command argument if it is empty or contains spaces or special characters.
func QuoteArg(text string) string {
	if quoted := strconv.Quote(text); text == "" || len(quoted) != len(text)+2 || strings.Contains(text, " ") {
		return quoted
	}
	return text
}

func IsTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}
