package main

import "fmt"

// setWithOptions is the name that SET has in the log if it has options, see stringCommands.
const setWithOptions = "set.options"

// options are those of SET and GETEX.
type options struct {
	ifNew, ifThere, get, keep, persist bool

	unit timeUnit // unit of time; zero = no expiry is given
	time string
}

func (o *options) expires() bool { return o.unit != (timeUnit{}) }

// setOptions is SET with options.
func setOptions(r *request) (any, error) {
	o, err := r.options(2)
	if err != nil {
		return nil, err
	}
	at, err := r.expiry("set", o.time, o.unit)
	if err != nil {
		return nil, err
	}
	key := r.Arg(0)
	before, exists := r.lookup(key)
	var answer any = done
	if o.get {
		if exists && r.isCollection(key) {
			return nil, errWrongType
		}
		answer = orNull(before.String(), exists)
	}
	if o.ifNew && exists || o.ifThere && !exists {
		if o.get {
			return answer, nil
		}
		return nil, nil
	}
	r.set(key, r.Arg(1))
	switch {
	case o.expires():
		r.expire(key, at)
	case !o.keep:
		r.persist(key)
	}
	return answer, nil
}

// getExpiring is GETEX: GET that can also change the expiry.
func getExpiring(r *request) (any, error) {
	o, err := r.options(1)
	if err != nil {
		return nil, err
	}
	text, exists, err := r.text(r.Arg(0))
	if !exists {
		return nil, err
	}
	at, err := r.expiry("getex", o.time, o.unit)
	if err != nil {
		return nil, err
	}
	switch {
	case o.expires():
		r.expire(r.Arg(0), at)
	case o.persist:
		r.persist(r.Arg(0))
	}
	return text.String(), nil
}

// options reads the options of SET or GETEX from an argument on. They may be in any order.
func (r *request) options(first int) (o options, err error) {
	isSet := r.Name() == setWithOptions
	for i := first; i < r.Len(); i++ {
		name := keyword(r.Arg(i))
		unit, isTime := timeUnits[name]
		switch {
		case isSet && name == "nx" && !o.ifThere:
			o.ifNew = true
		case isSet && name == "xx" && !o.ifNew:
			o.ifThere = true
		case isSet && name == "get":
			o.get = true
		case isSet && name == "keepttl" && !o.expires():
			o.keep = true
		case !isSet && name == "persist" && !o.expires():
			o.persist = true
		case isTime && !o.expires() && !o.keep && !o.persist && i+1 < r.Len():
			i++
			o.unit, o.time = unit, r.Arg(i)
		default:
			return o, errSyntax
		}
	}
	return o, nil
}

// expiry returns the time that SET or a similar command gives a key to expire, or 0 if it gives none.
func (r *request) expiry(command, value string, unit timeUnit) (at int64, err error) {
	if unit == (timeUnit{}) {
		return 0, nil
	}
	n, ok := parseInteger(value)
	if !ok {
		return 0, errNotInteger
	}
	at, ok = unit.deadline(n, r.now)
	if n <= 0 || !ok {
		return 0, errExpiry(command)
	}
	return at, nil
}

func errExpiry(command string) error {
	return fmt.Errorf("invalid expire time in '%s' command", command)
}

// setExpiring is SETEX or PSETEX.
func setExpiring(unit timeUnit) func(*request) (any, error) {
	return func(r *request) (any, error) {
		at, err := r.expiry(r.Name(), r.Arg(1), unit)
		if err != nil {
			return nil, err
		}
		r.set(r.Arg(0), r.Arg(2))
		r.expire(r.Arg(0), at)
		return done, nil
	}
}
