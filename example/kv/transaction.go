package main

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/connectraft/connect/server"
)

// budgetCommand begins and ends a transaction that has a budget. The transactions of earlier releases lack it, so they are replayed
// without a bound, as they were applied. Like the prices of scripts, the numbers here decide which commands of the log succeed.
const budgetCommand = "transaction.budget"

const (
	transactionSteps  = 100_000_000
	grownBytesPerStep = 4 // of strings, which bounds their memory too
	readBytesPerStep  = 8
	memoryShare       = 10 // a transaction may allocate the memory limit divided by this
)

var errTransactionSteps = fmt.Errorf("the transaction has used its %d steps; this command was not applied, do less in one transaction",
	transactionSteps)

var errTransactionMemory = errors.New("the transaction has allocated a tenth of the memory limit; this command was not applied")

// costlyWrites has the writes whose work is not bounded by their arguments and by the data that they remove. Each calls countWork. The
// server bounds the reads of a transaction.
var costlyWrites = strings.Fields(`bitfield bitop copy eval eval_ro evalsha evalsha_ro fcall fcall_ro linsert lrem pfmerge sdiffstore setbit
	setrange sinterstore sort.store sunionstore xautoclaim xreadgroup zdiffstore zinterstore zrangestore zunionstore`)

func budgetSpec() server.CommandSpec {
	return server.AroundTransaction(budgetCommand, func(names []string) bool {
		costly := 0
		for _, name := range names {
			costly += oneIf(slices.Contains(costlyWrites, name))
		}
		return costly > 1 // the first always runs, and budgetCommand prevents a downgrade
	})
}

// transactionBudget counts the work of a transaction after it is done, and rejects costly commands once there has been too much.
type transactionBudget struct {
	isOpen      bool
	steps       int64
	bytes       int64 // allocated by costly writes
	memoryLimit int64 // from the log, so the same on all replicas; 0 = none
}

// check returns an error if the budget does not allow a command.
func (b *transactionBudget) check(name string) error {
	switch {
	case !b.isOpen || !slices.Contains(costlyWrites, name):
	case b.steps >= transactionSteps:
		return errTransactionSteps
	case b.memoryLimit > 0 && b.bytes >= b.memoryLimit/memoryShare:
		return errTransactionMemory
	}
	return nil
}

// countAllocation is countWork for the bytes that a costly write stores.
func (r *request) countAllocation(bytes int) {
	if b := &r.entry.transaction; b.isOpen && !r.inScript {
		b.bytes += int64(bytes)
	}
}

// countWork charges the transaction of a write, if it has a budget. The commands of a script are paid by the steps of the script.
func (r *request) countWork(steps int) {
	if b := &r.entry.transaction; !r.isRead && !r.inScript && b.isOpen {
		b.steps += int64(steps)
	}
}

// elementCount returns how many elements or entries a collection has.
func elementCount(c collection) int {
	if s, ok := c.(*stream); ok {
		return s.length
	}
	return c.size()
}

func compareSteps(text string) int { return 2 + len(text)/256 }

// countCombining charges for a union, an intersection or a difference.
func (r *request) countCombining(operands []operand) {
	visited := math.MaxInt // at most, of each operand
	switch r.Name() {
	case "sinterstore", "zinterstore":
		for _, o := range operands {
			visited = min(visited, o.size())
		}
	case "sdiffstore", "zdiffstore":
		visited = operands[0].size()
	}
	for _, o := range operands {
		r.countWork(min(o.size(), visited) * elementSteps)
	}
}

// countRemoved charges the transaction for the elements that a script removes. Other removals are bounded by the data, but a script may
// be rolled back, so that the next one removes them again. The script itself does not pay: that would change the replay of older logs.
func (r *request) countRemoved(elements int) {
	if b := &r.entry.transaction; b.isOpen && r.inScript {
		b.steps += int64(elements) * elementSteps
	}
}
