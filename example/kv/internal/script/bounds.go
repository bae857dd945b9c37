package script

import (
	"errors"
	"fmt"
)

// The bounds and prices decide which scripts of the log succeed. Nodes that differ in one of them come to different states, and so
// does a node that replays its log. A release that changes them needs new commands.
const (
	stepsMax = 25_000_000
	bytesMax = 256 << 20 // all that a script allocates, whether or not it still uses it

	sharedSteps = 100_000_000 // of a Budget
	ownSteps    = 10_000      // of each script, which a Budget does not count

	callsMax      = 20_000   // calls within each other, in one coroutine
	stackBytesMax = 32 << 20 // what they take, by levelBytes and valueBytes
	nativesMax    = 200      // how many of them may be of Go functions, in all coroutines that are active
	valuesMax     = 16_000   // arguments or results of a call
	indirectsMax  = 100      // tables in a chain of __index or __newindex

	answerBytesMax = 32 << 20 // it has to fit into a message between nodes
	answerDepth    = 1000

	functionsMax      = 1000 // of a library
	registeredTextMax = 1000 // the name or the description of a function

	sourceBytesMax = 1 << 20
	tokensMax      = 200_000
)

// Prices in steps. A node of the syntax tree costs one.
const (
	turnSteps        = 2 // of a loop that counts
	lookupSteps      = 2
	keySteps         = 20 // a new key of a table that is not an index
	callSteps        = 10
	closureSteps     = 10
	tableSteps       = 10
	numberSteps      = 15 // from or to text
	commandSteps     = 30
	wordSteps        = 5 // of a command
	replySteps       = 3 // for each part of a command's answer
	wordBytesPerStep = 16
	hashBytesPerStep = 8
	switchSteps      = 50 // between coroutines
	errorSteps       = 300
	sourceSteps      = 20  // for each byte that is compiled
	bytesPerStep     = 64  // that are copied or hashed
	compareBytes     = 256 // that are compared in a step
	unwindingSteps   = 8   // for each call that is under way at an error
)

// Prices in bytes: about what a 64-bit machine takes. They are the same on all machines.
const (
	valueBytes      = 16
	stringBytes     = 16
	levelBytes      = 128 // the frame of a Go function
	cellBytes       = 40
	closureBytes    = 256
	keyBytes        = 160
	answerItemBytes = 24 // at least what the protocol puts around an item
	coroutineBytes  = 16 << 10
	sourceBytes     = 200 // for each byte that is compiled
)

// ErrEnded is in the error of a script that was ended from outside, usually at a bound. The script cannot catch it.
var ErrEnded = errors.New("the script was ended")

var (
	errSteps  = fmt.Errorf("%w after %d steps, do less in one script", ErrEnded, stepsMax)
	errShared = fmt.Errorf("%w because the scripts that arrived together with it need more than %d steps, send fewer at a time",
		ErrEnded, sharedSteps)
	errAnswer = fmt.Errorf("%w because its answer has more than %d MiB, return less", ErrEnded, answerBytesMax>>20)
	errBytes  = fmt.Errorf("%w after allocating %d MiB, do less in one script", ErrEnded, bytesMax>>20)
)

// Budget bounds the steps of several scripts together. The first steps of each script are its own, so short scripts run however many
// there are, and also after others have used up the budget. The zero value is a full budget.
type Budget struct {
	spent int
	total int64
}

// Total returns the work of all scripts so far, in steps. It includes their own first steps, and the copying of their memory.
func (b *Budget) Total() int64 { return b.total }

// allowance returns how many steps the next script may take.
func (b *Budget) allowance() int { return min(stepsMax, ownSteps+sharedSteps-b.spent) }

func (b *Budget) charge(steps, bytes int) {
	b.spent += max(0, steps-ownSteps)
	b.total += int64(steps + bytes/bytesPerStep)
}

// meter counts what a script may still use.
type meter struct {
	steps, bytes int
	ended        error // why the script has to end; nil = it may go on
}

// Spend ends the script if it cannot pay. Call it before the work is done.
func (m *meter) Spend(steps, bytes int) {
	m.step(steps)
	if bytes < 0 || bytes > m.bytes { // a negative price has overflowed
		m.end(errBytes)
	}
	m.bytes -= bytes
}

func (m *meter) step(steps int) {
	if uint(steps) > uint(m.steps) {
		m.end(errSteps)
	}
	m.steps -= steps
}

// spendText pays for a new string.
func (m *meter) spendText(length int) { m.Spend(1+length/bytesPerStep, stringBytes+length) }

func (m *meter) end(why error) {
	if m.ended == nil {
		m.ended, m.steps = why, 0
	}
	panic(m.ended)
}
