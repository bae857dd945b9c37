package report

import (
	"fmt"
	"math"

	"github.com/connectraft/connect/bench/trial"
)

// Totals accumulates the results of one cluster's time slices.
type Totals struct{ Seconds, CPUSeconds, Operations float64 }

// Add adds the result of one time slice.
func (t *Totals) Add(o trial.Outcome) {
	t.Seconds += o.Seconds
	t.CPUSeconds += o.Cores * o.Seconds
	t.Operations += o.PerSecond * o.Seconds
}

func (t Totals) perSecond() float64       { return t.Operations / t.Seconds }
func (t Totals) cpuMicroseconds() float64 { return 1e6 * t.CPUSeconds / t.Operations }

// String returns the throughput and the CPU time per operation.
func (t Totals) String() string {
	return fmt.Sprintf("%.0f/s, %.2f µs CPU/op", t.perSecond(), t.cpuMicroseconds())
}

// Pair holds the totals of two clusters, A and B, that ran alternately. A pair is one sample, however many slices it has: the
// slices of a cluster share its memory layout, files and leaders, so they are not independent.
type Pair [2]Totals

// PairedHeader is the header of a table of [PairedRow] lines.
const PairedHeader = "| row | CPU µs/op, A | B | B / A (95 % CI) | operations/s, A | B | B / A (95 % CI) |\n" +
	"|---|---|---|---|---|---|---|\n"

// PairedRow returns the table row for two or more pairs. The values are geometric means.
func PairedRow(title string, pairs []Pair) string {
	cells := func(metric func(Totals) float64, format func(float64) string) string {
		var a, b, ratios []float64
		for _, pair := range pairs {
			a, b = append(a, metric(pair[0])), append(b, metric(pair[1]))
			ratios = append(ratios, metric(pair[1])/metric(pair[0]))
		}
		low, high := confidenceInterval(ratios)
		return fmt.Sprintf("%s | %s | %.3f (%.3f to %.3f)", format(geometricMean(a)), format(geometricMean(b)),
			geometricMean(ratios), low, high)
	}
	twoDecimals := func(value float64) string { return fmt.Sprintf("%.2f", value) }
	return fmt.Sprintf("| %s | %s | %s |\n", title, cells(Totals.cpuMicroseconds, twoDecimals), cells(Totals.perSecond, thousands))
}

func geometricMean(values []float64) float64 {
	var sum float64
	for _, value := range values {
		sum += math.Log(value)
	}
	return math.Exp(sum / float64(len(values)))
}

// confidenceInterval returns the 95 % confidence interval for the geometric mean of two or more independent ratios. It is Student's
// interval for their logarithms, so swapping A and B gives the reciprocal interval.
func confidenceInterval(ratios []float64) (low, high float64) {
	mean, n := geometricMean(ratios), float64(len(ratios))
	var squares float64
	for _, ratio := range ratios {
		deviation := math.Log(ratio / mean)
		squares += deviation * deviation
	}
	standardError := math.Sqrt(squares / (n - 1) / n)
	margin := math.Exp(studentT(len(ratios)-1) * standardError)
	return mean / margin, mean * margin
}

// studentT returns the 97.5th percentile of Student's t distribution with the given degrees of freedom, to within 0.1 %.
func studentT(degrees int) float64 {
	if table := []float64{12.706, 4.303, 3.182, 2.776, 2.571}; degrees <= len(table) {
		return table[degrees-1]
	}
	// This is the Cornish-Fisher expansion around the percentile of the normal distribution.
	n := float64(degrees)
	return 1.96 + 2.3723/n + 2.8225/(n*n) + 2.5558/(n*n*n)
}
