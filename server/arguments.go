package server

import (
	"errors"
	"math"
	"strconv"
	"time"
)

// What Redis answers to an argument that is no number. Int, Float and Duration return them.
var (
	errNotInteger  = errors.New("value is not an integer or out of range")
	errNotFloat    = errors.New("value is not a valid float")
	errNotDuration = errors.New("value is not a duration such as 1m30s")
)

// Lookup returns a copy of argument i, and reports whether there are so many. It is for arguments that may be left out.
func (c Command) Lookup(i int) (arg string, ok bool) {
	if i < 0 || i >= len(c.words.Args) {
		return "", false
	}
	return string(c.words.Args[i]), true
}

// Int returns argument i as an integer. Like Redis it takes only the one way in which an integer is printed, and no
// "+1" or "01". An argument that is not there is none.
func (c Command) Int(i int) (int64, error) {
	text, _ := c.Lookup(i)
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || strconv.FormatInt(n, 10) != text {
		return 0, errNotInteger
	}
	return n, nil
}

// Float returns argument i as a number, which may be infinite. An argument that is not there is none.
func (c Command) Float(i int) (float64, error) {
	text, _ := c.Lookup(i)
	f, err := strconv.ParseFloat(text, 64)
	if err != nil || math.IsNaN(f) {
		return 0, errNotFloat
	}
	return f, nil
}

// Duration returns argument i, such as 1m30s, as a duration. An argument that is not there is none.
func (c Command) Duration(i int) (time.Duration, error) {
	text, _ := c.Lookup(i)
	d, err := time.ParseDuration(text)
	if err != nil {
		return 0, errNotDuration
	}
	return d, nil
}
