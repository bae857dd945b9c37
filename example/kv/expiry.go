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
	write("time", currentTime),
	read("ttl key", timeLeft(seconds)),
	read("pttl key", timeLeft(milliseconds)),
	read("expiretime key", timeLeft(secondsAt)),
	read("pexpiretime key", timeLeft(millisecondsAt)),
}

// timeUnit is the format of an expiry time in a command or response.
type timeUnit struct {
	millis     int64 // milliseconds per unit
	isAbsolute bool  // a Unix timestamp rather than a TTL
}

var (
	seconds        = timeUnit{1000, false}
	milliseconds   = timeUnit{1, false}
	secondsAt      = timeUnit{1000, true}
	millisecondsAt = timeUnit{1, true}

	timeUnits = map[string]timeUnit{"ex": seconds, "px": milliseconds, "exat": secondsAt, "pxat": millisecondsAt}
)

// deadline converts n units to Unix milliseconds. ok is false on overflow.
func (u timeUnit) deadline(n, now int64) (at int64, ok bool) {
	if n > math.MaxInt64/u.millis || n < math.MinInt64/u.millis {
		return 0, false
	}
	at = n * u.millis
	if u.isAbsolute {
		return at, true
	}
	if at > 0 && at > math.MaxInt64-now {
		return 0, false
	}
	return at + now, true
}

// expire sets a key's expiry time, or deletes the key if that time has passed.
func (r *request) expire(key string, at int64) {
	if at <= r.now {
		r.remove(key)
		return
	}
	r.expires.set(key, at)
	r.tracking.Changed(key)
}

func (r *request) persist(key string) bool {
	if !r.expires.clear(key) {
		return false
	}
	r.tracking.Changed(key)
	return true
}

func expireIn(unit timeUnit) func(*request) (any, error) {
	return func(r *request) (any, error) {
		allows, err := r.expiryCondition()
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
		if _, exists := r.lookup(key); !exists || !allows(at) {
			return 0, nil
		}
		r.expire(key, at)
		return 1, nil
	}
}

var (
	errExpireNXConflict = errors.New("ERR NX and XX, GT or LT options at the same time are not compatible")
	errExpireGTAndLT    = errors.New("ERR GT and LT options at the same time are not compatible")
)

// expiryCondition parses the NX, XX, GT and LT options of EXPIRE into a predicate on the new expiry time.
func (r *request) expiryCondition() (allows func(at int64) bool, err error) {
	var ifNoExpiry, ifHasExpiry, ifLater, ifSooner bool
	for i := 2; i < r.Len(); i++ {
		switch keyword(r.Arg(i)) {
		case "nx":
			ifNoExpiry = true
		case "xx":
			ifHasExpiry = true
		case "gt":
			ifLater = true
		case "lt":
			ifSooner = true
		default:
			return nil, fmt.Errorf("ERR Unsupported option %s", r.Arg(i))
		}
	}
	if ifNoExpiry && (ifHasExpiry || ifLater || ifSooner) {
		return nil, errExpireNXConflict
	}
	if ifLater && ifSooner {
		return nil, errExpireGTAndLT
	}
	return func(at int64) bool {
		before, expires := r.expires.get(r.Arg(0))
		switch {
		case ifNoExpiry && expires, ifHasExpiry && !expires:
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
	return boolToInt(r.persist(r.Arg(0))), nil
}

// timeLeft implements TTL and its variants, which return -2 for a missing key and -1 for a key without expiry.
func timeLeft(unit timeUnit) func(*request) (any, error) {
	return func(r *request) (any, error) {
		if _, exists := r.lookup(r.Arg(0)); !exists {
			return -2, nil
		}
		at, expires := r.expires.get(r.Arg(0))
		if !expires {
			return -1, nil
		}
		if !unit.isAbsolute {
			at -= r.now
		}
		return at/unit.millis + (at%unit.millis+unit.millis/2)/unit.millis, nil
	}
}

// currentTime implements TIME. It is a write because only log entries carry exact replicated time: after a restart, the estimate used
// for reads lags by the entire downtime.
func currentTime(r *request) (any, error) {
	return []any{strconv.FormatInt(r.clock.last/1e6, 10), strconv.FormatInt(r.clock.last%1e6, 10)}, nil
}
