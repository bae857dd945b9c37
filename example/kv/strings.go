package main

import (
	"errors"

	"github.com/connectraft/connect/server"
)

var (
	errOffset  = errors.New("offset is out of range")
	errTooLong = errors.New("string exceeds maximum allowed size (proto-max-bulk-len)")
	okResponse = server.Simple("OK")
)

// stringBytesMax limits the growth of strings through APPEND and SETRANGE. No single command can carry a larger value.
const stringBytesMax = 32 << 20

var stringCommands = []command{
	write("set key value [option...]", setPlain),
	{name: setWithOptions, base: "set", arity: -4, run: setOptions,
		syntax: "key value [NX|XX] [GET] [EX seconds|PX milliseconds|EXAT seconds|PXAT milliseconds|KEEPTTL]"},
	write("setnx key value", setNew),
	write("setex key seconds value", setExpiring(seconds)),
	write("psetex key milliseconds value", setExpiring(milliseconds)),
	write("getset key value", getSet),
	write("getdel key", getDelete),
	write("getex key [EX seconds|PX milliseconds|EXAT seconds|PXAT milliseconds|PERSIST]", getExpiring),
	write("mset key value [key value...]", setMany),
	write("msetnx key value [key value...]", setManyNew),
	write("append key value", appendText),
	write("setrange key offset value", setRange),
	read("get key", get),
	read("mget key...", getMany),
	read("strlen key", length),
	read("getrange key start end", getRange),
	read("substr key start end", getRange),
	read("lcs key1 key2 [LEN] [IDX] [MINMATCHLEN length] [WITHMATCHLEN]", commonSubsequence),
}

// setPlain implements SET without options. Options are an error, as in the first release, whose log entries must replay identically.
func setPlain(r *request) (any, error) {
	if r.Len() != 2 {
		return nil, errSyntax
	}
	r.setPersistent(r.Arg(0), r.Arg(1))
	return okResponse, nil
}

// setPersistent stores a string and clears the key's expiry.
func (r *request) setPersistent(key, text string) {
	r.set(key, text)
	r.persist(key)
}

func setNew(r *request) (any, error) {
	if _, exists := r.lookup(r.Arg(0)); exists {
		return 0, nil
	}
	r.set(r.Arg(0), r.Arg(1))
	return 1, nil
}

func get(r *request) (any, error) {
	text, ok, err := r.getString(r.Arg(0))
	return orNull(text.String(), ok), err
}

func orNull(text string, ok bool) any {
	if !ok {
		return nil
	}
	return text
}

func getSet(r *request) (any, error) {
	previous, err := get(r)
	if err == nil {
		r.setPersistent(r.Arg(0), r.Arg(1))
	}
	return previous, err
}

func getDelete(r *request) (any, error) {
	text, ok, err := r.getString(r.Arg(0))
	if ok {
		r.remove(r.Arg(0))
	}
	return orNull(text.String(), ok), err
}

// getMany returns null for each key that is missing or not a string.
func getMany(r *request) (any, error) {
	var values arrayBuilder
	for key := range r.Args() {
		text, ok, _ := r.getString(key)
		values.addOrNull(text.String(), ok)
		if !values.fits() {
			break
		}
	}
	return values.result()
}

func setMany(r *request) (any, error) {
	if r.Len()%2 != 0 {
		return nil, errArity("mset")
	}
	for i := 0; i < r.Len(); i += 2 {
		r.setPersistent(r.Arg(i), r.Arg(i+1))
	}
	return okResponse, nil
}

func setManyNew(r *request) (any, error) {
	if r.Len()%2 != 0 {
		return nil, errArity("msetnx")
	}
	for i := 0; i < r.Len(); i += 2 {
		if _, exists := r.lookup(r.Arg(i)); exists {
			return 0, nil
		}
	}
	_, err := setMany(r)
	return 1, err
}

func length(r *request) (any, error) {
	text, _, err := r.getString(r.Arg(0))
	return text.size(), err
}

func appendText(r *request) (any, error) {
	text, _, err := r.getString(r.Arg(0))
	if err != nil {
		return nil, err
	}
	if text.size()+len(r.Bytes(1)) > stringBytesMax {
		return nil, errTooLong
	}
	text = text.withBytes(text.size(), r.Bytes(1))
	r.setValue(r.Arg(0), text)
	return text.size(), nil
}

// setRange overwrites part of a string, zero-padding it if it is too short.
func setRange(r *request) (any, error) {
	offset, ok := parseInteger(r.Arg(1))
	if !ok {
		return nil, errNotInteger
	}
	if offset < 0 {
		return nil, errOffset
	}
	text, _, err := r.getString(r.Arg(0))
	part := r.Bytes(2)
	if err != nil || len(part) == 0 {
		return text.size(), err
	}
	if offset > int64(stringBytesMax-len(part)) {
		return nil, errTooLong
	}
	text = text.withBytes(int(offset), part)
	r.setValue(r.Arg(0), text)
	return text.size(), nil
}

// getRange returns a substring. As in Redis, an end index before the start of the string is clamped to 0.
func getRange(r *request) (any, error) {
	first, last, err := r.parseIndexes(1)
	if err != nil {
		return nil, err
	}
	text, _, err := r.getString(r.Arg(0))
	if isBackward := first < 0 && last < 0 && first > last; !isBackward && last < 0 {
		last = max(0, last+int64(text.size()))
	}
	from, to := clampRange(first, last, text.size())
	return text.slice(from, to), err
}
