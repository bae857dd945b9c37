package main

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/connectraft/connect/server"
)

// budgetCommand marks the start and end of a transaction that has a budget. Transactions logged by earlier releases lack it, so
// they replay without a limit, as originally applied. The constants below determine which logged commands succeed, so they must not
// change.
const budgetCommand = "transaction.budget"

const (
	transactionSteps  = 100_000_000
	grownBytesPerStep = 4 // cost of string growth, which also bounds its memory
	readBytesPerStep  = 8
	memoryShare       = 10 // a transaction may allocate the memory limit divided by this
)

var errTransactionSteps = fmt.Errorf("the transaction has used its %d steps; this command was not applied, do less in one transaction",
	transactionSteps)

var errTransactionMemory = errors.New("the transaction has allocated a tenth of the memory limit; this command was not applied")

// costlyWrites lists the writes whose work is not bounded by their arguments and the data they remove. Each calls countWork. Reads
// in a transaction are limited by the server.
var costlyWrites = strings.Fields(`bitfield bitop copy eval eval_ro evalsha evalsha_ro fcall fcall_ro linsert lrem pfmerge sdiffstore setbit
	setrange sinterstore sort.store sunionstore xautoclaim xreadgroup zdiffstore zinterstore zrangestore zunionstore`)

func budgetSpec() server.CommandSpec {
	return server.AroundTransaction(budgetCommand, func(names []string) bool {
		costly := 0
		for _, name := range names {
			costly += boolToInt(slices.Contains(costlyWrites, name))
		}
		return costly > 1 // the first costly write always runs, and logging budgetCommand prevents a downgrade
	})
}

// transactionBudget accumulates the completed work of a transaction, and rejects further costly writes once a limit is reached.
type transactionBudget struct {
	isOpen      bool
	steps       int64
	bytes       int64 // allocated by costly writes
	memoryLimit int64 // read from the log, so equal on all replicas; 0 means unlimited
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

// countAllocation charges the current transaction for the bytes that a costly write stores.
func (r *request) countAllocation(bytes int) {
	if b := &r.entry.transaction; b.isOpen && !r.inScript {
		b.bytes += int64(bytes)
	}
}

// countWork charges a write to the current transaction, if it has a budget. Commands in a script are included in the script's steps.
func (r *request) countWork(steps int) {
	if b := &r.entry.transaction; !r.isRead && !r.inScript && b.isOpen {
		b.steps += int64(steps)
	}
}

func elementCount(c collection) int {
	if s, ok := c.(*stream); ok {
		return s.length
	}
	return c.size()
}

func compareSteps(text string) int { return 2 + len(text)/256 }

func (r *request) countCombining(operands []operand) {
	visited := math.MaxInt // upper bound on the elements visited per operand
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

// countRemoved charges the transaction for elements that a script removes. Other removals are bounded by the data, but after a
// rollback the next script can remove the same elements again. Charging the script itself would change how older logs replay.
func (r *request) countRemoved(elements int) {
	if b := &r.entry.transaction; b.isOpen && r.inScript {
		b.steps += int64(elements) * elementSteps
	}
}
