package torture

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"

	"github.com/anishathalye/porcupine"
)

// structure is something that applications build of scripts or of commands that wait. One history covers all keys of an instance,
// so a script that is applied in part, or a job that is lost or taken twice, has no order that explains the answers.
type structure struct {
	name     string
	database int
	// draw returns the next operation of a client, its words, and a script that they call by its hash. seen is the client's last answer
	// other than 0 or 1, and unique is a value that no other operation has.
	draw func(name, seen, unique string) (o operation, words []string, script string)
	// step is the model. It returns what an operation answers, and the next state. The first state is empty.
	step func(state string, o operation) (answer, next string)
}

var structures = []structure{{"pair", 0, drawForPair, stepPair}, {"lock", 1, drawForLock, stepLock}, {"queue", 5, drawForQueue, stepQueue}}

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
		answer, next := s.step(state, o)
		return o.Outcome == unknown || o.Value == answer, next
	})
}

// A pair is two keys that change together, and only from the value that the client has seen. Its state is that value.
const swapScript = `
local a, b = redis.call('get', KEYS[1]) or '', redis.call('get', KEYS[2]) or ''
if a ~= ARGV[1] or b ~= ARGV[1] then return {a, b} end
redis.call('set', KEYS[1], ARGV[2])
redis.call('set', KEYS[2], ARGV[2])
return 1`

func drawForPair(name, seen, unique string) (operation, []string, string) {
	a, b := name+":a", name+":b"
	if rand.IntN(3) == 0 {
		return operation{Kind: get}, []string{"mget", a, b}, ""
	}
	from, _, _ := strings.Cut(seen, " ")
	return operation{Kind: swap, Args: from + " " + unique}, []string{"2", a, b, from, unique}, swapScript
}

func stepPair(state string, o operation) (answer, next string) {
	if from, to, _ := strings.Cut(o.Args, " "); o.Kind == swap && from == state {
		return "1", to
	}
	return state + " " + state, state
}

// A lock counts how often it was taken, for fencing. Its state is the count and the holder. A client releases it for the holder that it has
// seen last, so a holder that has lost its answer does not keep the lock for ever.
const (
	acquireScript = `
if not redis.call('set', KEYS[1], ARGV[1], 'nx') then return redis.call('get', KEYS[1]) end
return ARGV[1] .. ' ' .. redis.call('incr', KEYS[2])`
	releaseScript = `
if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end
return 0`
)

func drawForLock(name, seen, unique string) (operation, []string, string) {
	if holder, _, _ := strings.Cut(seen, " "); holder != "" && rand.IntN(2) == 0 {
		return operation{Kind: release, Args: holder}, []string{"1", name, holder}, releaseScript
	}
	return operation{Kind: acquire, Args: unique}, []string{"2", name, name + ":fence", unique}, acquireScript
}

func stepLock(state string, o operation) (answer, next string) {
	holder, count, _ := strings.Cut(state, " ")
	switch {
	case o.Kind == release && holder == o.Args:
		return "1", " " + count
	case o.Kind == release:
		return "0", state
	case holder != "":
		return holder, state
	}
	n, _ := strconv.Atoi(count) // 0 at first
	next = fmt.Sprint(o.Args, " ", n+1)
	return next, next
}

// A queue is two lists: jobs are pushed to the first, claimed into the second, and taken from either. Its state is both lists, with a
// comma after each job. Clients take more often than they push, so many of them wait.
const queueWait = "0.2" // seconds

func drawForQueue(name, _, unique string) (operation, []string, string) {
	jobs, claimed := name+":jobs", name+":claimed"
	switch rand.IntN(7) {
	case 0, 1, 2:
		return operation{Kind: push, Args: unique}, []string{"rpush", jobs, unique}, ""
	case 3:
		return operation{Kind: claim}, []string{"blmove", jobs, claimed, "left", "right", queueWait}, ""
	}
	return operation{Kind: take}, []string{"blpop", claimed, jobs, queueWait}, ""
}

func stepQueue(state string, o operation) (answer, next string) {
	jobs, claimed, _ := strings.Cut(state, " ")
	switch {
	case o.Kind == push:
		jobs += o.Args + ","
		answer = strconv.Itoa(strings.Count(jobs, ","))
	case o.Kind == take && claimed != "":
		answer, claimed, _ = strings.Cut(claimed, ",")
		answer = o.Key + ":claimed " + answer
	case jobs == "":
	case o.Kind == take:
		answer, jobs, _ = strings.Cut(jobs, ",")
		answer = o.Key + ":jobs " + answer
	default:
		answer, jobs, _ = strings.Cut(jobs, ",")
		claimed += answer + ","
	}
	return answer, jobs + " " + claimed
}
