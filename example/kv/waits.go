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

// waits declares a write that waits while it finds nothing.
func waits(usage string, run func(*request) (any, error)) command {
	c := write(usage, run)
	c.waits = true
	return c
}

// waitedTimeout replaces the timeout in the attempts after the first. They pass over keys that have got a value of another type.
const waitedTimeout = "waited"

// orWait answers with what take has found. If that is nil, the command waits for the keys in the arguments from first to before end.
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

// timeout reads an argument in seconds, and rounds it up to milliseconds.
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

// awaitItem is BLPOP and BRPOP.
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

// awaitScored is BZPOPMIN and BZPOPMAX.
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

// awaitFirst is BLMPOP and BZMPOP, which have a timeout before the arguments of LMPOP and ZMPOP.
func awaitFirst(parse func(r *request, from int) (multiPop, error)) func(*request) (any, error) {
	return func(r *request) (any, error) {
		p, err := parse(r, 1)
		if err != nil {
			return nil, err
		}
		return r.orWait(0, p.first, p.end, p.take)
	}
}
