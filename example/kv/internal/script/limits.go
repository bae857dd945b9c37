package script

import (
	"errors"
	"fmt"
)

// The limits and costs determine which logged scripts succeed. Changing any of them would make replicas diverge, including one that
// replays its own log, so a release that changes them must introduce new commands.
const (
	stepsMax = 25_000_000
	bytesMax = 256 << 20 // total allocations of a script, including garbage

	sharedSteps = 100_000_000 // capacity of a Budget
	exemptSteps = 10_000      // per-script allowance that is not charged to the Budget

	callsMax      = 20_000   // call depth per coroutine
	stackBytesMax = 32 << 20 // stack size, estimated from levelBytes and valueBytes
	nativesMax    = 200      // nested Go function calls across all active coroutines
	valuesMax     = 16_000   // arguments or results of a call
	indirectsMax  = 100      // tables in a chain of __index or __newindex

	responseBytesMax = 32 << 20 // must fit in a peer message
	responseDepthMax = 1000

	functionsMax      = 1000 // per library
	registeredTextMax = 1000 // length of a function's name or description

	sourceBytesMax = 1 << 20
	tokensMax      = 200_000
)

// Costs in steps. Each syntax tree node costs one step.
const (
	iterationSteps   = 2 // per iteration of a numeric for loop
	lookupSteps      = 2
	keySteps         = 20 // inserting a non-integer table key
	callSteps        = 10
	closureSteps     = 10
	tableSteps       = 10
	numberSteps      = 15 // parsing or formatting a number
	commandSteps     = 30
	argSteps         = 5 // per command argument
	replySteps       = 3 // per element of a command's response
	argBytesPerStep  = 16
	hashBytesPerStep = 8
	switchSteps      = 50 // per coroutine switch
	errorSteps       = 300
	sourceSteps      = 20  // per byte compiled
	bytesPerStep     = 64  // bytes copied or hashed per step
	compareBytes     = 256 // bytes compared per step
	unwindingSteps   = 8   // per active call when an error is raised
)

// Costs in bytes. They approximate sizes on a 64-bit machine, but are the same on all architectures.
const (
	valueBytes        = 16
	stringBytes       = 16
	levelBytes        = 128 // one Go stack frame
	cellBytes         = 40
	closureBytes      = 256
	keyBytes          = 160
	responseItemBytes = 24 // upper bound of the RESP framing per item
	coroutineBytes    = 16 << 10
	sourceBytes       = 200 // per byte compiled
)

// ErrAborted is wrapped by the error of an aborted script, usually one that exceeded a limit. Scripts cannot catch it.
var ErrAborted = errors.New("the script was ended")

var (
	errSteps  = fmt.Errorf("%w after %d steps, do less in one script", ErrAborted, stepsMax)
	errShared = fmt.Errorf("%w because the scripts that arrived together with it need more than %d steps, send fewer at a time",
		ErrAborted, sharedSteps)
	errResponseSize = fmt.Errorf("%w because its answer has more than %d MiB, return less", ErrAborted, responseBytesMax>>20)
	errBytes        = fmt.Errorf("%w after allocating %d MiB, do less in one script", ErrAborted, bytesMax>>20)
)

// Budget limits the combined steps of several scripts. The first exemptSteps of each script are not charged, so short scripts
// always run, even after the budget is exhausted. The zero value is a full budget.
type Budget struct {
	spent int
	total int64
}

// Total returns the steps used by all scripts so far, including exempt steps and the cost of copying their memory.
func (b *Budget) Total() int64 { return b.total }

// allowance returns how many steps the next script may take.
func (b *Budget) allowance() int { return min(stepsMax, exemptSteps+sharedSteps-b.spent) }

func (b *Budget) charge(steps, bytes int) {
	b.spent += max(0, steps-exemptSteps)
	b.total += int64(steps + bytes/bytesPerStep)
}

// meter tracks a script's remaining steps and bytes.
type meter struct {
	steps, bytes int
	abortErr     error // non-nil once the script is aborted
}

// Spend charges the script and aborts it if a limit is exceeded. Call it before doing the work.
func (m *meter) Spend(steps, bytes int) {
	m.step(steps)
	if bytes < 0 || bytes > m.bytes { // a negative cost indicates overflow
		m.abort(errBytes)
	}
	m.bytes -= bytes
}

func (m *meter) step(steps int) {
	if uint(steps) > uint(m.steps) {
		m.abort(errSteps)
	}
	m.steps -= steps
}

func (m *meter) spendText(length int) { m.Spend(1+length/bytesPerStep, stringBytes+length) }

func (m *meter) abort(reason error) {
	if m.abortErr == nil {
		m.abortErr, m.steps = reason, 0
	}
	panic(m.abortErr)
}
