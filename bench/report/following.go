package report

import (
	"fmt"
	"slices"
	"strings"

	"github.com/connectraft/connect/bench/trial"
)

// Following returns the section that shows how soon changes reach subscribers, and what the subscribers cost.
func (r *Report) Following() string {
	b := new(strings.Builder)
	b.WriteString(r.leftOut())
	fmt.Fprintf(b, "Medians of all rounds of %s, with phases of %v s. Delays are in milliseconds. The longest delay and the "+
		"memory are the largest of any round, and the brackets have the smallest and the largest ratio.\n\n", Count(r.Repetitions, "run"), r.Seconds)
	b.WriteString("|  | p50 | p99 | longest | missing | writes per second without watchers | with | with / without | " +
		"nodes' memory per watcher | client's |\n|---|---|---|---|---|---|---|---|---|---|\n")
	for _, row := range r.Rows {
		r.rowOfFollowing(b, row.Name)
	}
	for _, run := range r.Runs {
		if f := run.Following; f != nil && f.Setbacks > 0 {
			fmt.Fprintf(b, "\nIn a round of %q, %d changes were sent again or answers were unconfirmed.\n", run.Row, f.Setbacks)
		}
	}
	return b.String()
}

func (r *Report) rowOfFollowing(b *strings.Builder, row string) {
	var p50, p99, without, with, ratios []float64
	var worst trial.Following
	for _, run := range r.Runs {
		f := run.Following
		if run.Row != row || f == nil {
			continue
		}
		p50, p99 = append(p50, f.Delays.P50), append(p99, f.Delays.P99)
		worst.Delays.Longest, worst.Missing = max(worst.Delays.Longest, f.Delays.Longest), worst.Missing+f.Missing
		worst.NodeBytes, worst.ClientBytes = max(worst.NodeBytes, f.NodeBytes), max(worst.ClientBytes, f.ClientBytes)
		if f.Without > 0 {
			without, with, ratios = append(without, f.Without), append(with, run.PerSecond), append(ratios, run.PerSecond/f.Without)
		}
	}
	if len(p50) == 0 {
		return
	}
	fmt.Fprintf(b, "| %s | %s | %s | %s | %d | ", row, digits(median(p50)), digits(median(p99)), digits(worst.Delays.Longest), worst.Missing)
	if len(ratios) == 0 {
		fmt.Fprintf(b, "– | – | – | %s | %s |\n", Bytes(worst.NodeBytes), Bytes(worst.ClientBytes))
		return
	}
	fmt.Fprintf(b, "%s | %s | %.0f %% (%.0f to %.0f) | – | – |\n", thousands(median(without)), thousands(median(with)),
		100*median(ratios), 100*slices.Min(ratios), 100*slices.Max(ratios))
}

// Workers returns the section that shows how soon a waiting worker has a job.
func (r *Report) Workers() string {
	b := new(strings.Builder)
	b.WriteString(r.leftOut())
	fmt.Fprintf(b, "Milliseconds, the median of %d runs of %v s.\n\n", r.Repetitions, r.Seconds)
	b.WriteString("| worker | jobs of all runs | told, p50 | p99 | claimed, p50 | p99 |\n|---|---|---|---|---|---|\n")
	for _, row := range r.Rows {
		var count uint64
		var columns [4][]float64
		for _, run := range r.Runs {
			if j := run.Jobs; run.Row == row.Name && j != nil {
				count += j.Told.Count
				for i, value := range []float64{j.Told.P50, j.Told.P99, j.Claimed.P50, j.Claimed.P99} {
					columns[i] = append(columns[i], value)
				}
			}
		}
		if count == 0 {
			continue
		}
		fmt.Fprintf(b, "| %s | %d |", row.Name, count)
		for _, values := range columns {
			fmt.Fprintf(b, " %s |", digits(median(values)))
		}
		b.WriteString("\n")
	}
	return b.String()
}

// Unread returns the section that shows the memory while subscribers never read. A long run shows about a dozen of its rows.
func (r *Report) Unread() string {
	b := new(strings.Builder)
	b.WriteString(r.leftOut())
	b.WriteString("|  | memory of each node | of the client | subscribers | connections opened so far |\n|---|---|---|---|---|\n")
	step := max(1, len(r.Runs)/12)
	for i, run := range r.Runs {
		if u := run.Unread; u != nil && (i == 0 || (len(r.Runs)-1-i)%step == 0) {
			fmt.Fprintf(b, "| %s | %s | %s | %d | %d |\n", run.Row, mebibytes(u.NodeBytes...), mebibytes(u.ClientBytes), u.Subscribers, u.Opened)
		}
	}
	return b.String()
}

func mebibytes(sizes ...int64) string {
	var texts []string
	for _, size := range sizes {
		texts = append(texts, fmt.Sprintf("%.1f", float64(size)/(1<<20)))
	}
	return strings.Join(texts, ", ") + " MiB"
}

// Details returns what the line of progress for a run says after its rate.
func (r *Run) Details() string {
	if f := r.Following; f != nil {
		return fmt.Sprintf(", %.0f/s without subscribers; p50 %s ms, p99 %s ms, %d missing", f.Without, digits(f.Delays.P50),
			digits(f.Delays.P99), f.Missing)
	}
	if j := r.Jobs; j != nil {
		return fmt.Sprintf("; p50: told after %s ms, claimed after %s ms", digits(j.Told.P50), digits(j.Claimed.P50))
	}
	if u := r.Unread; u != nil {
		return fmt.Sprintf("; nodes %s, client %s, %d subscribers, %d connections opened", mebibytes(u.NodeBytes...),
			mebibytes(u.ClientBytes), u.Subscribers, u.Opened)
	}
	if len(r.Pauses) > 0 {
		return fmt.Sprintf("; pauses of %.0f ms", r.Pauses)
	}
	if r.CPUMicroseconds > 0 {
		return fmt.Sprintf(" %8.2f µs CPU/op, %.2f cores", r.CPUMicroseconds, r.Cores)
	}
	return ""
}
