package main

import (
	"errors"
	"math"
	"slices"
	"time"

	"github.com/connectraft/connect/server"
)

var (
	errTimeout         = errors.New("timeout is not a float or out of range")
	errNegativeTimeout = errors.New("timeout is negative")
	errLongTimeout     = errors.New("timeout is out of range")
)

var blockingCommands = []command{
	blockingWrite("blpop key... timeout", blockingListPop(left)),
	blockingWrite("brpop key... timeout", blockingListPop(right)),
	blockingWrite("blmove source destination LEFT|RIGHT LEFT|RIGHT timeout", func(r *request) (any, error) {
		moved, err := r.parseMoveEnds()
		if err != nil {
			return nil, err
		}
		return r.popOrBlock(4, 0, 1, func() (any, error) { return r.moveItem(moved.from, moved.to) })
	}),
	blockingWrite("brpoplpush source destination timeout", func(r *request) (any, error) {
		return r.popOrBlock(2, 0, 1, func() (any, error) { return r.moveItem(right, left) })
	}),
	blockingWrite("blmpop timeout numkeys key... LEFT|RIGHT [COUNT count]", blockingMultiPop(parseLMPop)),
	blockingWrite("bzpopmin key... timeout", blockingSortedPop(false)),
	blockingWrite("bzpopmax key... timeout", blockingSortedPop(true)),
	blockingWrite("bzmpop timeout numkeys key... MIN|MAX [COUNT count]", blockingMultiPop(parseZMPop)),
}

// blockingWrite declares a write that blocks until data is available.
func blockingWrite(usage string, run func(*request) (any, error)) command {
	c := write(usage, run)
	c.isBlocking = true
	return c
}

// retryTimeout replaces the timeout argument when a blocked command is retried. Retries skip keys that now hold another type.
const retryTimeout = "waited"

// popOrBlock returns the result of take or, if that is nil, blocks the command on the keys in arguments [first, end).
func (r *request) popOrBlock(timeoutArg, first, end int, take func() (any, error)) (any, error) {
	timeout, err := r.timeout(timeoutArg)
	isRetry := r.Arg(timeoutArg) == retryTimeout
	if err != nil && !isRetry {
		return nil, err
	}
	r.skipsOtherTypes = isRetry
	found, err := take()
	r.skipsOtherTypes = false
	if found != nil || err != nil {
		return found, err
	}
	args := slices.Collect(r.Args())
	err = server.WouldBlock(timeout, server.NullArray, args[first:end]...) // only the timeout of the first attempt counts
	if isRetry {
		return nil, err
	}
	args[timeoutArg] = retryTimeout
	return nil, server.RetryWith(err, args...)
}

// timeout parses an argument in seconds, rounded up to milliseconds.
func (r *request) timeout(arg int) (time.Duration, error) {
	seconds, ok := parseFloat(r.Arg(arg))
	millis := math.Ceil(seconds * 1000)
	switch {
	case !ok:
		return 0, errTimeout
	case millis < 0:
		return 0, errNegativeTimeout
	case millis+float64(r.now) >= math.MaxInt64:
		return 0, errLongTimeout
	case millis > float64(math.MaxInt64/time.Millisecond): // 292 years
		return 0, nil
	}
	return time.Duration(millis) * time.Millisecond, nil
}

func blockingListPop(at end) func(*request) (any, error) {
	return func(r *request) (any, error) {
		keys := r.Len() - 1
		return r.popOrBlock(keys, 0, keys, func() (any, error) {
			key, l, err := firstExisting[*list](r, 0, keys)
			if l == nil {
				return nil, err
			}
			text, _ := l.pop(at)
			r.save(key, l)
			return []any{key, text}, nil
		})
	}
}

func blockingSortedPop(isHighest bool) func(*request) (any, error) {
	return func(r *request) (any, error) {
		keys := r.Len() - 1
		return r.popOrBlock(keys, 0, keys, func() (any, error) {
			key, s, err := firstExisting[*sortedSet](r, 0, keys)
			if s == nil {
				return nil, err
			}
			popped, err := r.popScored(key, s, isHighest, 1)
			return append([]any{key}, popped.items...), err
		})
	}
}

// blockingMultiPop implements BLMPOP and BZMPOP, which take a timeout followed by the arguments of LMPOP and ZMPOP.
func blockingMultiPop(parse func(r *request, from int) (multiPop, error)) func(*request) (any, error) {
	return func(r *request) (any, error) {
		p, err := parse(r, 1)
		if err != nil {
			return nil, err
		}
		return r.popOrBlock(0, p.first, p.end, p.take)
	}
}
