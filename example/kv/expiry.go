package main

import (
	"errors"
	"fmt"
	"math"
	"strconv"
)

var expiryCommands = []command{
	write("expire key seconds [NX|XX|GT|LT]", expireIn(seconds)),
	write("pexpire key milliseconds [NX|XX|GT|LT]", expireIn(milliseconds)),
	write("expireat key seconds [NX|XX|GT|LT]", expireIn(secondsAt)),
	write("pexpireat key milliseconds [NX|XX|GT|LT]", expireIn(millisecondsAt)),
	write("persist key", persist),
	write("time", tellTime),
	read("ttl key", timeLeft(seconds)),
	read("pttl key", timeLeft(milliseconds)),
	read("expiretime key", timeLeft(secondsAt)),
	read("pexpiretime key", timeLeft(millisecondsAt)),
}

// timeUnit is how a command gives or gets the time at which a key expires.
type timeUnit struct {
	millis   int64 // of one unit
	fromZero bool  // it counts from 1970 and not from now
}

var (
	seconds        = timeUnit{1000, false}
	milliseconds   = timeUnit{1, false}
	secondsAt      = timeUnit{1000, true}
	millisecondsAt = timeUnit{1, true}

	// timeUnits has the units by the names of their options.
	timeUnits = map[string]timeUnit{"ex": seconds, "px": milliseconds, "exat": secondsAt, "pxat": millisecondsAt}
)

// deadline converts n units into milliseconds since 1970. ok is false if the result does not fit into 63 bits.
func (u timeUnit) deadline(n, now int64) (at int64, ok bool) {
	if n > math.MaxInt64/u.millis || n < math.MinInt64/u.millis {
		return 0, false
	}
	at = n * u.millis
	if u.fromZero {
		return at, true
	}
	if at > 0 && at > math.MaxInt64-now {
		return 0, false
	}
	return at + now, true
}

// expire sets when a key expires. If that time has passed, the key is removed at once.
func (r *request) expire(key string, at int64) {
	if at <= r.now {
		r.remove(key)
		return
	}
	r.expires.set(key, at)
	r.tracking.Changed(key)
}

// persist removes the expiry of a key, and reports whether it had one.
func (r *request) persist(key string) bool {
	if !r.expires.clear(key) {
		return false
	}
	r.tracking.Changed(key)
	return true
}

// expireIn is EXPIRE and similar commands.
func expireIn(unit timeUnit) func(*request) (any, error) {
	return func(r *request) (any, error) {
		isWanted, err := r.expiryCondition()
		if err != nil {
			return nil, err
		}
		n, ok := parseInteger(r.Arg(1))
		if !ok {
			return nil, errNotInteger
		}
		at, ok := unit.deadline(n, r.now)
		if !ok {
			return nil, errExpiry(r.Name())
		}
		key := r.Arg(0)
		if _, exists := r.lookup(key); !exists || !isWanted(at) {
			return 0, nil
		}
		r.expire(key, at)
		return 1, nil
	}
}

var (
	errExpiryNew   = errors.New("ERR NX and XX, GT or LT options at the same time are not compatible")
	errExpiryOrder = errors.New("ERR GT and LT options at the same time are not compatible")
)

// expiryCondition reads the options of EXPIRE. isWanted tells whether they allow a new time.
func (r *request) expiryCondition() (isWanted func(at int64) bool, err error) {
	var ifNone, ifSome, ifLater, ifSooner bool
	for i := 2; i < r.Len(); i++ {
		switch keyword(r.Arg(i)) {
		case "nx":
			ifNone = true
		case "xx":
			ifSome = true
		case "gt":
			ifLater = true
		case "lt":
			ifSooner = true
		default:
			return nil, fmt.Errorf("ERR Unsupported option %s", r.Arg(i))
		}
	}
	if ifNone && (ifSome || ifLater || ifSooner) {
		return nil, errExpiryNew
	}
	if ifLater && ifSooner {
		return nil, errExpiryOrder
	}
	return func(at int64) bool {
		before, expires := r.expires.of(r.Arg(0))
		switch {
		case ifNone && expires, ifSome && !expires:
			return false
		case ifLater:
			return expires && at > before
		case ifSooner:
			return !expires || at < before
		}
		return true
	}, nil
}

func persist(r *request) (any, error) {
	if _, exists := r.lookup(r.Arg(0)); !exists {
		return 0, nil
	}
	return oneIf(r.persist(r.Arg(0))), nil
}

// timeLeft is TTL and similar commands: -2 if there is no such key, -1 if it does not expire.
func timeLeft(unit timeUnit) func(*request) (any, error) {
	return func(r *request) (any, error) {
		if _, exists := r.lookup(r.Arg(0)); !exists {
			return -2, nil
		}
		at, expires := r.expires.of(r.Arg(0))
		if !expires {
			return -1, nil
		}
		if !unit.fromZero {
			at -= r.now
		}
		return at/unit.millis + (at%unit.millis+unit.millis/2)/unit.millis, nil
	}
}

// tellTime is TIME. It is a write because only a command of the log knows replicated time: the estimate for reads lags by the whole
// downtime after a restart.
func tellTime(r *request) (any, error) {
	return []any{strconv.FormatInt(r.clock.last/1e6, 10), strconv.FormatInt(r.clock.last%1e6, 10)}, nil
}
