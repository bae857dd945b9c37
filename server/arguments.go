package server

import (
	"errors"
	"math"
	"strconv"
	"time"
)

// The first two messages match those of Redis.
var (
	errNotInteger  = errors.New("value is not an integer or out of range")
	errNotFloat    = errors.New("value is not a valid float")
	errNotDuration = errors.New("value is not a duration such as 1m30s")
)

// Lookup returns a copy of argument i, and reports whether it exists. It is for optional arguments.
func (c Command) Lookup(i int) (arg string, ok bool) {
	if i < 0 || i >= len(c.words.Args) {
		return "", false
	}
	return string(c.words.Args[i]), true
}

// Int returns argument i as an integer. Like Redis it accepts only the canonical form, and not "+1" or "01". A missing
// argument is an error.
func (c Command) Int(i int) (int64, error) {
	text, _ := c.Lookup(i)
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || strconv.FormatInt(n, 10) != text {
		return 0, errNotInteger
	}
	return n, nil
}

// Float returns argument i as a number, which may be infinite. A missing argument is an error.
func (c Command) Float(i int) (float64, error) {
	text, _ := c.Lookup(i)
	f, err := strconv.ParseFloat(text, 64)
	if err != nil || math.IsNaN(f) {
		return 0, errNotFloat
	}
	return f, nil
}

// Duration parses argument i as a duration, such as 1m30s. A missing argument is an error.
func (c Command) Duration(i int) (time.Duration, error) {
	text, _ := c.Lookup(i)
	d, err := time.ParseDuration(text)
	if err != nil {
		return 0, errNotDuration
	}
	return d, nil
}
