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
	// ClientCatchUp is CatchUp through the system's own protocol, which for Connect is the Go client.
	ClientCatchUp Operation = "client catch-up"
	// FanOutWrites is FanOut while Row.Depth other clients write as fast as they can.
	FanOutWrites Operation = "fan-out and writes"

	Lock    Operation = "lock"    // Row.Clients take turns with one lock
	Operate Operation = "operate" // the operator's commands, on Row.Keys rows
)

// Names of the metrics of the study of interfaces.
const (
	PerSecond          = "per second"
	CPUPerRequest      = "servers' CPU time per request, in µs"
	MedianDelay        = "median delay, in ms"
	CPUPerEvent        = "servers' CPU time per event, in ms"
	CPUPerBacklogEvent = "servers' CPU time per event, in µs"
	WriteRatio         = "rate, as a ratio to that without consumers"
	ListTime           = "print them, in s"
	ReplayTime         = "`-replay`, in s"
	SplitTime          = "`-split 24`, in s"
)
