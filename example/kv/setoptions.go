package main

import "fmt"

// setWithOptions is the name under which SET with options is logged; see setPlain.
const setWithOptions = "set.options"

// stringOptions holds the options of SET and GETEX.
type stringOptions struct {
	ifNew, ifExists, get, keepTTL, persist bool

	unit timeUnit // unit of the time field; zero if no expiry was given
	time string
}

func (o *stringOptions) expires() bool { return o.unit != (timeUnit{}) }

func setOptions(r *request) (any, error) {
	o, err := r.parseOptions(2)
	if err != nil {
		return nil, err
	}
	at, err := r.expiry("set", o.time, o.unit)
	if err != nil {
		return nil, err
	}
	key := r.Arg(0)
	before, exists := r.lookup(key)
	var response any = okResponse
	if o.get {
		if exists && r.isCollection(key) {
			return nil, errWrongType
		}
		response = orNull(before.String(), exists)
	}
	if o.ifNew && exists || o.ifExists && !exists {
		if o.get {
			return response, nil
		}
		return nil, nil
	}
	r.set(key, r.Arg(1))
	switch {
	case o.expires():
		r.expire(key, at)
	case !o.keepTTL:
		r.persist(key)
	}
	return response, nil
}

// getExpiring implements GETEX.
func getExpiring(r *request) (any, error) {
	o, err := r.parseOptions(1)
	if err != nil {
		return nil, err
	}
	text, exists, err := r.getString(r.Arg(0))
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

// parseOptions parses the options of SET or GETEX, starting at argument first.
func (r *request) parseOptions(first int) (o stringOptions, err error) {
	isSet := r.Name() == setWithOptions
	for i := first; i < r.Len(); i++ {
		name := keyword(r.Arg(i))
		unit, isTime := timeUnits[name]
		switch {
		case isSet && name == "nx" && !o.ifExists:
			o.ifNew = true
		case isSet && name == "xx" && !o.ifNew:
			o.ifExists = true
		case isSet && name == "get":
			o.get = true
		case isSet && name == "keepttl" && !o.expires():
			o.keepTTL = true
		case !isSet && name == "persist" && !o.expires():
			o.persist = true
		case isTime && !o.expires() && !o.keepTTL && !o.persist && i+1 < r.Len():
			i++
			o.unit, o.time = unit, r.Arg(i)
		default:
			return o, errSyntax
		}
	}
	return o, nil
}

// expiry converts an expiry argument to Unix milliseconds. It returns 0 if unit is zero.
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

func setExpiring(unit timeUnit) func(*request) (any, error) {
	return func(r *request) (any, error) {
		at, err := r.expiry(r.Name(), r.Arg(1), unit)
		if err != nil {
			return nil, err
		}
		r.set(r.Arg(0), r.Arg(2))
		r.expire(r.Arg(0), at)
		return okResponse, nil
	}
}
