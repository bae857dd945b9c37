package main

import (
	"bufio"
	"math"
	"strings"

	"github.com/connectraft/connect/example/kv/internal/script"
)

// Costs of commands called from scripts, in addition to the cost of their arguments and responses. Like the costs in package
// script, they determine which logged scripts succeed, so they must not change.
const (
	writeSteps     = 40
	storedArgBytes = 64 // memory overhead per stored argument
	elementSteps   = 40 // visiting an element, and looking it up in or adding it to another collection
	floatSteps     = 2000
	sketchSteps    = 3000 // scanning a HyperLogLog
	bytesPerStep   = 32
)

// logEntry holds the budgets of the log entry being applied. Its scripts share one budget, because they block the group until all
// have finished. A transaction never spans entries. Snapshots are taken between entries, so they omit the budgets.
type logEntry struct {
	index       uint64
	budget      script.Budget
	stored      int64 // bytes charged for the commands of the latest script
	transaction transactionBudget
}

func (e *logEntry) enter(index uint64) {
	if e.index != index {
		*e = logEntry{index: index}
	}
}

// extraCosts maps commands to functions that charge for work not proportional to argument and response size. See also countRemoved.
var extraCosts = func() map[string]func(*request) {
	table := map[string]func(*request){}
	for names, charge := range map[string]func(*request){
		"append setrange setbit bitfield bitcount bitpos": func(r *request) { r.spend(r.lengthOf(0)/128, 0) },
		"incrbyfloat hincrbyfloat":                        func(r *request) { r.spend(floatSteps, 0) },
		"lcs":                                             func(r *request) { r.spend(r.lengthOf(0)*r.lengthOf(1)/2, 0) },
		"pfadd":                                           func(r *request) { r.spend(sketchSteps/10, 0) },
		"pfcount pfmerge":                                 func(r *request) { r.spend(int64(r.Len())*sketchSteps, 0) },
		"linsert lpos lrem":                               chargeListSearch,
		"xpending":                                        chargeIdleScan,
		"sdiff sinter sintercard sunion zdiff zinter zintercard zunion sort sort_ro sort.store " +
			"sdiffstore sinterstore sunionstore zdiffstore zinterstore zunionstore zrangestore bitop copy": chargeKeys,
	} {
		for name := range strings.FieldsSeq(names) {
			table[name] = charge
		}
	}
	return table
}()

// spend charges the calling script, if any.
func (r *request) spend(steps, bytes int64) {
	if r.meter != nil {
		r.meter.Spend(int(min(steps, math.MaxInt32)), int(min(bytes, math.MaxInt32)))
		r.entry.stored += bytes
	}
}

// matches reports whether text matches a glob pattern, and charges the calling script for the comparison.
func (r *request) matches(pattern, text string) bool {
	r.spend(4+int64(len(pattern))*int64(len(text))/bytesPerStep, 0)
	return matches(pattern, text)
}

// lengthOf returns the length of the string stored at the key in argument arg, or 0.
func (r *request) lengthOf(arg int) int64 {
	if arg >= r.Len() {
		return 0
	}
	text, _ := r.values.Get(r.Arg(arg))
	return int64(text.size())
}

func (r *request) argBytes() (sum int64) {
	for i := range r.Len() {
		sum += int64(len(r.Bytes(i)))
	}
	return sum
}

// runMetered runs a command and charges its cost to the calling script.
func (r *request) runMetered(c *command) (any, error) {
	if charge := extraCosts[c.name]; charge != nil {
		charge(r)
	}
	if !c.isRead {
		r.spend(writeSteps+int64(r.Len())*elementSteps/4, r.argBytes()+int64(r.Len())*storedArgBytes)
	}
	mayGrow, before := c.name == "setrange" || c.name == "setbit" || c.name == "bitfield" || strings.HasPrefix(c.name, "pf"), int64(0)
	if mayGrow {
		before = r.lengthOf(0)
	}
	response, err := c.run(r)
	if mayGrow {
		grown := max(r.lengthOf(0)-before, 0)
		r.spend(grown/bytesPerStep, grown)
	}
	if err == errResponseTooLarge || err == errPopTooLarge { // the discarded response would otherwise not be charged
		r.spend(responseItemsMax*elementSteps/4, 0)
	}
	return response, err
}

// chargeListSearch charges for comparing an argument with every element of a list.
func chargeListSearch(r *request) {
	if h, ok := r.collections.Get(r.Arg(0)); ok {
		r.spend(int64(h.size())*(2+r.argBytes()/256), 0)
	}
}

func chargeIdleScan(r *request) {
	if r.Len() > 2 && strings.EqualFold(r.Arg(2), "idle") {
		chargeKeys(r)
	}
}

// chargeKeys charges for scanning the value of every key argument and, for a write, for copying it.
func chargeKeys(r *request) {
	passes := int64(1)
	if strings.HasPrefix(r.Name(), "sort") { // SORT also sorts, and builds a key per element and pattern
		passes = 2 + int64(r.Len())/2 + r.argBytes()/(bytesPerStep*elementSteps)
	}
	for i := range r.Len() {
		elements, bytes := int64(0), r.lengthOf(i)
		if h, ok := r.collections.Get(r.Arg(i)); ok {
			elements = int64(h.size())
			r.spend(passes*elements*elementSteps, 0)
			bytes = encodedBytes(h)
		}
		if r.spend(passes*bytes/8, 0); !r.commands[r.Name()].isRead {
			r.spend(0, bytes+elements*storedArgBytes)
		}
	}
}

// encodedBytes returns the size of a collection in a snapshot.
func encodedBytes(c collection) int64 {
	var count byteCount
	out := &writer{Writer: bufio.NewWriterSize(&count, 256)}
	c.write(out)
	_ = out.Flush() // cannot fail
	return int64(count)
}

type byteCount int64

func (c *byteCount) Write(b []byte) (int, error) {
	*c += byteCount(len(b))
	return len(b), nil
}
