package walcmd

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/cmd/connect/internal/backupcmd"
	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/operate/timeline"
	"github.com/connectraft/connect/wal"
)

// dump prints frames.
type dump struct {
	*inspection
	group, from, to uint64
	data            string
}

// Values of --data.
const (
	dataQuoted   = "quoted"
	dataHex      = "hex"
	dataCommands = "commands"
)

func newDump() *cobra.Command {
	d := &dump{}
	c := newInspect("dump", "Print every frame of a log", `Each line shows a frame's segment file,
offset, length in bytes, sequence number, kind, group, entry indexes and terms, the group's term/vote/commit
after the frame, and its condition: "whole" (intact), "damaged" (corrupted) or "torn" (a harmless incomplete
write at the end of the log). A region without a readable header has kind "?" and is always shown.
Any corruption is also summarized on standard error.`,
		func(n *inspection) error {
			d.inspection = n
			return d.run()
		})
	f := c.Flags()
	f.Uint64Var(&d.group, "group", 0, "show only frames of this group")
	f.Uint64Var(&d.from, "from", 0, "show only frames with entries at or above this `index`")
	f.Uint64Var(&d.to, "to", 0, "show only frames with entries at or below this `index`")
	f.StringVar(&d.data, "data", "",
		"show entry data in the format `quoted|hex|commands` (always hex in JSON)")
	f.Lookup("data").NoOptDefVal = dataQuoted
	return c
}

const dumpFormat = "%-20s %10v %9v %9v %-10s %6v %-17s %-9s %-17s %s\n"

func (d *dump) run() error {
	if d.data != "" && d.data != dataQuoted && d.data != dataHex && d.data != dataCommands {
		return fmt.Errorf("--data=%s: want quoted, hex or commands", d.data)
	}
	if d.to != 0 && d.from > d.to {
		return fmt.Errorf("--from %d must not be greater than --to %d", d.from, d.to)
	}
	if !d.json {
		d.printf(dumpFormat, "SEGMENT", "OFFSET", "LENGTH", "SEQUENCE", "KIND", "GROUP", "ENTRIES",
			"TERMS", "TERM/VOTE/COMMIT", "CONDITION")
	}
	return d.read(d.visit, func(r *wal.Report) error {
		printDamage(d.ErrOrStderr(), r)
		return nil
	})
}

// shown says whether a frame is asked for.
func (d *dump) shown(f *wal.Frame) bool {
	switch {
	case f.Kind == "":
		return true
	case d.group != 0 && f.Group != d.group:
		return false
	case d.from == 0 && d.to == 0:
		return true
	}
	return f.LastIndex != 0 && f.LastIndex >= d.from && (d.to == 0 || f.FirstIndex <= d.to)
}

func (d *dump) visit(f *wal.Frame) error {
	if !d.shown(f) {
		return nil
	}
	shown := *f
	f, shown.Vote = &shown, replicaid.Member(f.Vote)
	if d.json {
		return d.printJSON(d.jsonFrame(f))
	}
	kind, condition := cmp.Or(f.Kind, "?"), f.Condition
	if f.Problem != "" {
		condition += ": " + f.Problem
	}
	state := fmt.Sprintf("%d/%d/%d", f.Term, f.Vote, f.Commit)
	d.printf(dumpFormat, f.File, f.Offset, f.Length, f.Sequence, kind, f.Group,
		span(f.FirstIndex, f.LastIndex), span(terms(f)), state, condition)
	if d.data == "" {
		return nil
	}
	for _, e := range f.Entries {
		if d.data == dataCommands && d.printWrites(e.Index, e.Term, e.Data) {
			continue
		}
		text := strconv.Quote(string(e.Data))
		if d.data == dataHex {
			text = hex.EncodeToString(e.Data)
		}
		d.printf("    %d term %d %s %d bytes %s\n", e.Index, e.Term, e.Type, len(e.Data), text)
	}
	return nil
}

// printWrites prints the writes in an entry. It reports false if it finds none or cannot read them all. An entry has several
// if the leader has packed them together.
func (d *dump) printWrites(index, term uint64, data []byte) (printed bool) {
	err := timeline.Writes(data, func(w timeline.Write) error {
		words := append(backupcmd.DatabaseLabel(w), cli.QuoteArg(w.Name))
		for _, arg := range w.Args {
			words = append(words, cli.QuoteArg(string(arg)))
		}
		d.printf("    %d term %d %s\n", index, term, strings.Join(words, " "))
		printed = true
		return nil
	})
	return printed && err == nil
}

// span is a range of numbers, "-" for 0.
func span(first, last uint64) string {
	switch last {
	case 0:
		return "-"
	case first:
		return fmt.Sprint(first)
	}
	return fmt.Sprintf("%d-%d", first, last)
}

// terms returns the terms of a frame's first and last entry, or 0 if it has none.
func terms(f *wal.Frame) (first, last uint64) {
	if len(f.Entries) == 0 {
		return 0, 0
	}
	return f.Entries[0].Term, f.Entries[len(f.Entries)-1].Term
}

// jsonFrame is a line of dump --json.
type jsonFrame struct {
	*wal.Frame
	FirstTerm uint64      `json:"first_term"` // of the entries, 0 without any
	LastTerm  uint64      `json:"last_term"`
	Entries   []jsonEntry `json:"entries,omitempty"`
}

type jsonEntry struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	Type  string `json:"type"`
	Data  string `json:"data"` // hexadecimal
}

func (d *dump) jsonFrame(f *wal.Frame) jsonFrame {
	j := jsonFrame{Frame: f}
	j.FirstTerm, j.LastTerm = terms(f)
	if d.data == "" {
		return j
	}
	for _, e := range f.Entries {
		j.Entries = append(j.Entries, jsonEntry{Index: e.Index, Term: e.Term, Type: e.Type.String(),
			Data: hex.EncodeToString(e.Data)})
	}
	return j
}
