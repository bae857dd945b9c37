package torture

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"

	"github.com/anishathalye/porcupine"
)

// structure is a data structure that applications implement with Lua scripts or blocking commands. One history covers all keys
// of an instance, so a partially applied script, or a job that is lost or delivered twice, makes it non-linearizable.
type structure struct {
	name     string
	database int
	// generate returns a random operation, its arguments, and its script, if any. seen is the client's last response other than
	// 0 or 1, and unique is a value that no other operation uses.
	generate func(name, seen, unique string) (o operation, args []string, script string)
	// step is the sequential model. It returns the expected response and the next state. The initial state is empty.
	step func(state string, o operation) (response, next string)
}

var structures = []structure{{"pair", 0, genPairOp, stepPair}, {"lock", 1, genLockOp, stepLock}, {"queue", 5, genQueueOp, stepQueue}}

const (
	swap    kind = "swap"
	acquire kind = "acquire"
	release kind = "release"
	push    kind = "push"
	claim   kind = "claim"
	take    kind = "take"
)

func (s *structure) model() porcupine.Model {
	return model("", func(state string, o operation) (bool, string) {
		response, next := s.step(state, o)
		return o.Outcome == unknown || o.Value == response, next
	})
}

// A pair is two keys that are updated together by compare-and-swap. The model's state is their common value.
const swapScript = `
local a, b = redis.call('get', KEYS[1]) or '', redis.call('get', KEYS[2]) or ''
if a ~= ARGV[1] or b ~= ARGV[1] then return {a, b} end
redis.call('set', KEYS[1], ARGV[2])
redis.call('set', KEYS[2], ARGV[2])
return 1`

func genPairOp(name, seen, unique string) (operation, []string, string) {
	a, b := name+":a", name+":b"
	if rand.IntN(3) == 0 {
		return operation{Kind: get}, []string{"mget", a, b}, ""
	}
	from, _, _ := strings.Cut(seen, " ")
	return operation{Kind: swap, Args: from + " " + unique}, []string{"2", a, b, from, unique}, swapScript
}

func stepPair(state string, o operation) (response, next string) {
	if from, to, _ := strings.Cut(o.Args, " "); o.Kind == swap && from == state {
		return "1", to
	}
	return state + " " + state, state
}

// A lock issues an increasing fencing token. The model's state is the holder and the token. Any client may release the lock on
// behalf of the last holder it observed, so that a lost response does not leave the lock held forever.
const (
	acquireScript = `
if not redis.call('set', KEYS[1], ARGV[1], 'nx') then return redis.call('get', KEYS[1]) end
return ARGV[1] .. ' ' .. redis.call('incr', KEYS[2])`
	releaseScript = `
if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end
return 0`
)

func genLockOp(name, seen, unique string) (operation, []string, string) {
	if holder, _, _ := strings.Cut(seen, " "); holder != "" && rand.IntN(2) == 0 {
		return operation{Kind: release, Args: holder}, []string{"1", name, holder}, releaseScript
	}
	return operation{Kind: acquire, Args: unique}, []string{"2", name, name + ":fence", unique}, acquireScript
}

func stepLock(state string, o operation) (response, next string) {
	holder, count, _ := strings.Cut(state, " ")
	switch {
	case o.Kind == release && holder == o.Args:
		return "1", " " + count
	case o.Kind == release:
		return "0", state
	case holder != "":
		return holder, state
	}
	n, _ := strconv.Atoi(count) // 0 in the initial state
	next = fmt.Sprint(o.Args, " ", n+1)
	return next, next
}

// A queue is two lists: jobs are pushed to the first, claimed into the second, and taken from either. Its state is both lists, with a
// comma after each job. Clients take more often than they push, so many of them block.
const queueWait = "0.2" // seconds

func genQueueOp(name, _, unique string) (operation, []string, string) {
	jobs, claimed := name+":jobs", name+":claimed"
	switch rand.IntN(7) {
	case 0, 1, 2:
		return operation{Kind: push, Args: unique}, []string{"rpush", jobs, unique}, ""
	case 3:
		return operation{Kind: claim}, []string{"blmove", jobs, claimed, "left", "right", queueWait}, ""
	}
	return operation{Kind: take}, []string{"blpop", claimed, jobs, queueWait}, ""
}

func stepQueue(state string, o operation) (response, next string) {
	jobs, claimed, _ := strings.Cut(state, " ")
	switch {
	case o.Kind == push:
		jobs += o.Args + ","
		response = strconv.Itoa(strings.Count(jobs, ","))
	case o.Kind == take && claimed != "":
		response, claimed, _ = strings.Cut(claimed, ",")
		response = o.Key + ":claimed " + response
	case jobs == "":
	case o.Kind == take:
		response, jobs, _ = strings.Cut(jobs, ",")
		response = o.Key + ":jobs " + response
	default:
		response, jobs, _ = strings.Cut(jobs, ",")
		claimed += response + ","
	}
	return response, jobs + " " + claimed
}

// mergeUnobservedJobs returns a history in which all jobs that no response contains have the same name. Their order cannot affect the
// verdict, but the checker would otherwise try exponentially many orders of a long queue.
func mergeUnobservedJobs(history []operation) []operation {
	isObserved := map[string]bool{}
	for _, o := range history {
		for field := range strings.FieldsSeq(o.Value) {
			isObserved[field] = true
		}
	}
	merged := slices.Clone(history)
	for i, o := range merged {
		if o.Kind == push && !isObserved[o.Args] {
			merged[i].Args = "unobserved"
		}
	}
	return merged
}
