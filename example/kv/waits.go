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

var waitingCommands = []command{
	waits("blpop key... timeout", awaitItem(left)),
	waits("brpop key... timeout", awaitItem(right)),
	waits("blmove source destination LEFT|RIGHT LEFT|RIGHT timeout", func(r *request) (any, error) {
		moved, err := r.ends()
		if err != nil {
			return nil, err
		}
		return r.orWait(4, 0, 1, func() (any, error) { return r.moveItem(moved.from, moved.to) })
	}),
	waits("brpoplpush source destination timeout", func(r *request) (any, error) {
		return r.orWait(2, 0, 1, func() (any, error) { return r.moveItem(right, left) })
	}),
	waits("blmpop timeout numkeys key... LEFT|RIGHT [COUNT count]", awaitFirst(popFirst)),
	waits("bzpopmin key... timeout", awaitScored(false)),
	waits("bzpopmax key... timeout", awaitScored(true)),
	waits("bzmpop timeout numkeys key... MIN|MAX [COUNT count]", awaitFirst(popFirstScored)),
}

// waits declares a write that blocks until data is available.
func waits(usage string, run func(*request) (any, error)) command {
	c := write(usage, run)
	c.waits = true
	return c
}

// waitedTimeout replaces the timeout argument when a blocked command is retried. Retries skip keys that now hold another type.
const waitedTimeout = "waited"

// orWait returns the result of take or, if that is nil, blocks the command on the keys in arguments [first, end).
func (r *request) orWait(timeoutArg, first, end int, take func() (any, error)) (any, error) {
	timeout, err := r.timeout(timeoutArg)
	hasWaited := r.Arg(timeoutArg) == waitedTimeout
	if err != nil && !hasWaited {
		return nil, err
	}
	r.skipsOtherTypes = hasWaited
	found, err := take()
	r.skipsOtherTypes = false
	if found != nil || err != nil {
		return found, err
	}
	args := slices.Collect(r.Args())
	err = server.WouldBlock(timeout, server.NullArray, args[first:end]...) // only the timeout of the first attempt counts
	if hasWaited {
		return nil, err
	}
	args[timeoutArg] = waitedTimeout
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

func awaitItem(at end) func(*request) (any, error) {
	return func(r *request) (any, error) {
		keys := r.Len() - 1
		return r.orWait(keys, 0, keys, func() (any, error) {
			key, l, err := firstOf[*list](r, 0, keys)
			if l == nil {
				return nil, err
			}
			text, _ := l.pop(at)
			r.keep(key, l)
			return []any{key, text}, nil
		})
	}
}

func awaitScored(isHighest bool) func(*request) (any, error) {
	return func(r *request) (any, error) {
		keys := r.Len() - 1
		return r.orWait(keys, 0, keys, func() (any, error) {
			key, s, err := firstOf[*sortedSet](r, 0, keys)
			if s == nil {
				return nil, err
			}
			popped, err := r.popScored(key, s, isHighest, 1)
			return append([]any{key}, popped.items...), err
		})
	}
}

// awaitFirst implements BLMPOP and BZMPOP, which take a timeout followed by the arguments of LMPOP and ZMPOP.
func awaitFirst(parse func(r *request, from int) (multiPop, error)) func(*request) (any, error) {
	return func(r *request) (any, error) {
		p, err := parse(r, 1)
		if err != nil {
			return nil, err
		}
		return r.orWait(0, p.first, p.end, p.take)
	}
}
