package trial

import (
	"slices"
	"testing"
	"time"
)

func TestFaultMetrics(t *testing.T) {
	const ms = time.Millisecond
	requests := []request{
		{start: -60 * ms, end: -50 * ms}, {start: -40 * ms, end: -30 * ms}, {start: -5 * ms, end: 5 * ms},
		{start: 20 * ms, end: 300 * ms, hasFailed: true}, {start: 200 * ms, end: 405 * ms}, {start: 390 * ms, end: 410 * ms},
	}
	want := []Metric{{PauseMetric, 400}, {RecoveryMetric, 200}, {FailedMetric, 1}}
	if got := metricsOf(requests, 420*ms); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if got := metricsOf(append(requests, request{start: 900 * ms, end: 1200 * ms}), time.Second); got[1] != want[1] {
		t.Errorf("with a slow request long after the recovery: got %v, want an unchanged recovery time", got)
	}
	if got := metricsOf(requests[:4], time.Second); got[0].Value != 995 {
		t.Errorf("without a later success: got %v, want a pause of 995", got)
	}
}
