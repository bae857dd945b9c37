package overview

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
)

// IDs formats IDs as a space-separated list.
func IDs(list []uint64) string { return strings.Trim(fmt.Sprint(list), "[]") }

// Line makes an untrusted text safe to print on one line, by escaping unprintable characters.
func Line(text string) string {
	if strings.IndexFunc(text, func(r rune) bool { return (r < ' ' || r > '~') && !strconv.IsPrint(r) }) < 0 {
		return text
	}
	var b strings.Builder
	for _, r := range text {
		if strconv.IsPrint(r) {
			b.WriteRune(r)
			continue
		}
		b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
	}
	return b.String()
}

// Bytes formats a size in binary units.
func Bytes(n int64) string {
	const kib = 1 << 10
	switch {
	case n < kib:
		return fmt.Sprintf("%d B", n)
	case n < kib*kib:
		return fmt.Sprintf("%.1f KiB", float64(n)/kib)
	case n < kib*kib*kib:
		return fmt.Sprintf("%.1f MiB", float64(n)/(kib*kib))
	}
	return fmt.Sprintf("%.2f GiB", float64(n)/(kib*kib*kib))
}

// EventText formats an event, without its time, node and group.
func EventText(e *admin.Event) string {
	var b strings.Builder
	b.WriteString(e.Kind)
	for _, field := range []struct {
		name  string
		value uint64
	}{{"peer", e.Peer}, {"term", e.Term}, {"index", e.Index}} {
		if field.value != 0 {
			fmt.Fprintf(&b, " %s %d", field.name, field.value)
		}
	}
	if e.Bytes != 0 {
		fmt.Fprintf(&b, " %s", Bytes(e.Bytes))
	}
	if e.Took != 0 {
		fmt.Fprintf(&b, " in %v", e.Took.Round(time.Microsecond))
	}
	if e.Stood != 0 {
		fmt.Fprintf(&b, ", apply paused for %v", e.Stood.Round(time.Microsecond))
	}
	if e.Detail != "" {
		fmt.Fprintf(&b, ": %s", e.Detail)
	}
	if e.Missed != 0 {
		fmt.Fprintf(&b, " (%d earlier events were dropped)", e.Missed)
	}
	return b.String()
}

// Progress formats the current step of a membership change, with the progress of the members that it waits for.
func Progress(p *admin.Progress) string {
	var b strings.Builder
	b.WriteString(p.Step)
	for i, m := range p.Members {
		b.WriteString([]string{": ", ", "}[min(i, 1)])
		switch {
		case m.Shards > 0:
			fmt.Fprintf(&b, "member %d has %d left", m.ID, m.Shards)
		case !m.Connected:
			fmt.Fprintf(&b, "member %d is not connected", m.ID)
		case m.Snapshot != 0:
			fmt.Fprintf(&b, "member %d is receiving the snapshot at index %d", m.ID, m.Snapshot)
		case m.Restoring:
			fmt.Fprintf(&b, "member %d is restoring the snapshot", m.ID)
		case m.Entries == 0:
			fmt.Fprintf(&b, "member %d has caught up", m.ID)
		default:
			fmt.Fprintf(&b, "member %d is %d entries behind (%s)", m.ID, m.Entries, Bytes(m.Bytes))
		}
	}
	return b.String()
}

// Transfer formats the progress of an outgoing snapshot. It mentions the rate limit if that implies at least another minute.
func Transfer(from uint64, t *admin.SnapshotTransfer) string {
	text := fmt.Sprintf("node %d is sending node %d the snapshot at index %d: %s of %s (%d %%)", from, t.Peer, t.Index, Bytes(t.Done),
		Bytes(t.Bytes), t.Done*100/max(t.Bytes, 1))
	if t.Rate <= 0 {
		return text
	}
	if rest := time.Duration(min((t.Bytes-t.Done)/t.Rate, math.MaxInt32)) * time.Second; rest >= time.Minute {
		text += fmt.Sprintf("; snapshot.rate is %s per second, so at least %v remains", Bytes(t.Rate), rest)
	}
	return text
}
