package report

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load"
)

func TestStudentT(t *testing.T) {
	for degrees, want := range map[int]float64{1: 12.706, 5: 2.571, 6: 2.447, 9: 2.262, 30: 2.042, 120: 1.980} {
		if got := studentT(degrees); math.Abs(got/want-1) > 0.001 {
			t.Errorf("studentT(%d) = %.4f, want %.3f", degrees, got, want)
		}
	}
}

// The interval contains the true ratio in 95 % of simulated experiments, at every sample size.
func TestConfidenceIntervalCoverage(t *testing.T) {
	const experiments, truth = 10_000, 1.03
	random := rand.New(rand.NewPCG(1, 2))
	for _, size := range []int{2, 3, 4, 5, 10, 30} {
		covered, ratios := 0.0, make([]float64, size)
		for range experiments {
			for i := range ratios {
				ratios[i] = truth * math.Exp(0.1*random.NormFloat64())
			}
			if low, high := confidenceInterval(ratios); low <= truth && truth <= high {
				covered++
			}
		}
		if coverage := covered / experiments; math.Abs(coverage-0.95) > 0.01 {
			t.Errorf("%d pairs: coverage is %.3f, want 0.95", size, coverage)
		}
	}
}

// PairedRow computes ratios per pair, so changes in machine speed cancel out. Time slices without a completed operation still count.
func TestPairedRow(t *testing.T) {
	totals := func(perSecond float64) (sum Totals) {
		sum.Add(trial.Outcome{Cores: 1.5, Result: &load.Result{Seconds: 0.1, PerSecond: 2 * perSecond}})
		sum.Add(trial.Outcome{Cores: 0.5, Result: &load.Result{Seconds: 0.1}})
		return sum
	}
	got := PairedRow("write", []Pair{{totals(1000), totals(1250)}, {totals(4000), totals(5000)}})
	want := "| write | 500.00 | 400.00 | 0.800 (0.800 to 0.800) | 2,000 | 2,500 | 1.250 (1.250 to 1.250) |\n"
	if got != want {
		t.Errorf("got  %swant %s", got, want)
	}
}
