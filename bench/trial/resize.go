package trial

// Names of the metrics that both Connect and etcd report in the disk study.
const (
	JoinTime     = "join at an unlimited rate, in s"
	SizeWhenFull = "file size / data"
	SizeAfter    = "file size / data after deleting 90 %"
	WriteP99     = "p99 without a join, in ms"
	BusyJoinTime = "join at an unlimited rate with 1,000 writes/s, in s"
	BusyJoinP99  = "p99 of those writes, in ms"
)

// WriteRate is the number of writes per second for WriteP99 and BusyJoinP99.
const WriteRate = 1000

// KeptEvery is the distance between the keys that the disk study does not delete.
const KeptEvery = 10

// DataBytes returns the size of the values of all keys.
func (r Row) DataBytes() float64 { return float64(r.Keys) * float64(r.ValueBytes) }

// Record adds a metric.
func (o *Outcome) Record(name string, value float64) {
	o.Metrics = append(o.Metrics, Metric{Name: name, Value: value})
}
