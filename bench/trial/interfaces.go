package trial

// Operation is a workload of the study of interfaces.
type Operation string

// The values of Row.Operation.
const (
	Put      Operation = "put"
	KeyedPut Operation = "keyed put" // with an idempotency key
	Page     Operation = "page"
	Batch    Operation = "batch"
	CatchUp  Operation = "catch-up" // one consumer reads Row.Keys events
	FanOut   Operation = "fan-out"  // Row.Clients consumers receive Row.Rate events per second
	Lock     Operation = "lock"     // Row.Clients take turns with one lock
	Operate  Operation = "operate"  // the operator's commands, on Row.Keys rows
)

// Names of the metrics of the study of interfaces.
const (
	PerSecond     = "per second"
	CPUPerRequest = "servers' CPU time per request, in µs"
	MedianDelay   = "median delay, in ms"
	CPUPerEvent   = "servers' CPU time per event, in ms"
	ListTime      = "print them, in s"
	ReplayTime    = "`-replay`, in s"
	SplitTime     = "`-split 24`, in s"
)
