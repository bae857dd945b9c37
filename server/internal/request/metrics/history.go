package metrics

import (
	"math"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/connectraft/connect/internal/operate/admin"
)

const (
	SamplePeriod  = 5 * time.Second
	maxPoints     = 120 // 10 minutes
	minuteSamples = int(time.Minute / SamplePeriod)
)

// History records recent rates and latencies. It is not safe for concurrent use.
type History struct {
	source prometheus.Gatherer
	fsyncs func() (count uint64, took time.Duration) // WAL fsync totals
	last   []counters                                // samples from the last minute, oldest first
	points []point
}

type counters struct {
	at        time.Time
	counts    map[string]float64
	latencies map[string]histogram // by command kind or write stage
	fsyncs    uint64
	fsyncTime time.Duration
}

// histogram holds cumulative bucket counts.
type histogram struct {
	bounds []float64
	counts []uint64
}

// point holds the rates and latencies of one sample period.
type point struct {
	writes, reads, failed, writeP50, writeP99, readP50, readP99, fsync, responses float64
}

const unknown = -1

// NewHistory returns a history of these metrics and of WAL fsyncs.
func (m *Metrics) NewHistory(fsyncs func() (uint64, time.Duration)) *History {
	own := prometheus.NewRegistry()
	own.MustRegister(m.own...)
	return &History{source: own, fsyncs: fsyncs}
}

// Sample reads the counters. Call it once per SamplePeriod.
func (f *History) Sample(now time.Time) {
	s := f.read(now)
	if len(f.last) > 0 {
		before := f.last[len(f.last)-1]
		// Fill in the periods missed while the process was suspended or starved of CPU.
		for missed := min(int(now.Sub(before.at)/SamplePeriod)-1, maxPoints); missed > 0; missed-- {
			f.points = append(f.points, point{unknown, unknown, unknown, unknown, unknown, unknown, unknown, unknown, unknown})
		}
		f.points = append(f.points, s.since(&before))
	}
	f.last = append(f.last, s)
	f.last = f.last[max(0, len(f.last)-minuteSamples-1):]
	f.points = f.points[max(0, len(f.points)-maxPoints):]
}

func (f *History) read(now time.Time) counters {
	s := counters{at: now, counts: map[string]float64{}, latencies: map[string]histogram{}}
	s.fsyncs, s.fsyncTime = f.fsyncs()
	families, _ := f.source.Gather() // partial results are acceptable
	for _, family := range families {
		for _, m := range family.GetMetric() {
			label := ""
			for _, l := range m.GetLabel() {
				label += l.GetValue()
			}
			switch family.GetName() {
			case "connect_commands_total": // the labels are the kind and the outcome
				s.counts[label] = m.GetCounter().GetValue()
			case responsesSent:
				s.counts[responsesSent] = m.GetCounter().GetValue()
			case "connect_command_seconds", "connect_write_stage_seconds":
				var h histogram
				for _, b := range m.GetHistogram().GetBucket() {
					h.bounds = append(h.bounds, b.GetUpperBound())
					h.counts = append(h.counts, b.GetCumulativeCount())
				}
				if n := len(h.bounds); n > 0 { // values beyond the last bound count as that bound
					h.bounds = append(h.bounds, h.bounds[n-1])
					h.counts = append(h.counts, m.GetHistogram().GetSampleCount())
				}
				s.latencies[label] = h
			}
		}
	}
	return s
}

// since computes the rates and latencies between two samples.
func (s *counters) since(before *counters) point {
	seconds := s.at.Sub(before.at).Seconds()
	rate := func(labels ...string) (sum float64) {
		for _, l := range labels {
			sum += s.counts[l] - before.counts[l]
		}
		return rounded(sum / seconds)
	}
	took := func(label string, q float64) float64 { return s.latencies[label].quantile(before.latencies[label], q) }
	p := point{
		writes:    rate("writeapplied"),
		reads:     rate("readapplied"),
		failed:    rate("writenot_applied", "writeunknown", "readnot_applied", "readunknown"),
		responses: rate(responsesSent),
		writeP50:  took("write", 0.5), writeP99: took("write", 0.99),
		readP50: took("read", 0.5), readP99: took("read", 0.99),
		fsync: unknown,
	}
	if n := s.fsyncs - before.fsyncs; n > 0 {
		p.fsync = rounded((s.fsyncTime - before.fsyncTime).Seconds() / float64(n))
	}
	return p
}

// quantile estimates a quantile of the values that were counted since before.
func (h histogram) quantile(before histogram, q float64) float64 {
	count := func(i int) float64 {
		if i < 0 {
			return 0
		}
		n := h.counts[i]
		if i < len(before.counts) {
			n -= before.counts[i]
		}
		return float64(n)
	}
	last := len(h.counts) - 1
	if last < 0 || count(last) == 0 {
		return unknown
	}
	rank, i := q*count(last), 0
	for count(i) < rank {
		i++
	}
	lower := 0.0
	if i > 0 {
		lower = h.bounds[i-1]
	}
	return rounded(lower + (h.bounds[i]-lower)*(rank-count(i-1))/(count(i)-count(i-1)))
}

// rounded rounds to three significant digits, because the status page fetches hundreds of values.
func rounded(v float64) float64 {
	short, err := strconv.ParseFloat(strconv.FormatFloat(v, 'g', 3, 64), 64)
	if err != nil || math.IsNaN(short) {
		return unknown
	}
	return short
}

// TimeSeries returns the history as one time series per metric.
func (f *History) TimeSeries() admin.TimeSeries {
	column := func(field func(p *point) float64) []float64 {
		list := make([]float64, len(f.points))
		for i := range f.points {
			list[i] = field(&f.points[i])
		}
		return list
	}
	return admin.TimeSeries{
		PeriodSeconds: SamplePeriod.Seconds(),
		Writes:        column(func(p *point) float64 { return p.writes }),
		Reads:         column(func(p *point) float64 { return p.reads }),
		Failed:        column(func(p *point) float64 { return p.failed }),
		WriteP50:      column(func(p *point) float64 { return p.writeP50 }),
		WriteP99:      column(func(p *point) float64 { return p.writeP99 }),
		ReadP50:       column(func(p *point) float64 { return p.readP50 }),
		ReadP99:       column(func(p *point) float64 { return p.readP99 }),
		Sync:          column(func(p *point) float64 { return p.fsync }),
		Updates:       column(func(p *point) float64 { return p.responses }),
	}
}

var stageOrder = [...]string{"queue", "log", "replicate", "apply", "answer"}

// Stages returns the latency of each write stage over the last minute.
func (f *History) Stages() (list []admin.Stage) {
	if len(f.last) < 2 {
		return nil
	}
	now, before := f.last[len(f.last)-1], f.last[0]
	for _, name := range stageOrder {
		h := now.latencies[name]
		if p99 := h.quantile(before.latencies[name], 0.99); p99 != unknown {
			list = append(list, admin.Stage{Name: name, P50: h.quantile(before.latencies[name], 0.5), P99: p99})
		}
	}
	return list
}
