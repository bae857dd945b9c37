package main

import (
	"errors"
	"fmt"

	"github.com/connectraft/connect/server"
)

var (
	errSyntax  = errors.New("syntax error")
	errTooMuch = errors.New("the answer has more than 64 MiB or 4194304 elements, ask for less at a time")
)

func errArity(name string) error {
	return fmt.Errorf("wrong number of arguments for '%s' command", name)
}

// Bounds of an answer: a short command may ask for a large value thousands of times.
const (
	answerBytesMax = 64 << 20
	answerItemsMax = 4 << 20
)

// Bounds of what one command removes and answers with. The answer has to fit into a message between nodes.
const (
	poppedBytesMax = 32 << 20
	poppedItemsMax = 1 << 20
)

var errPopped = errors.New("the elements have more than 32 MiB or are more than 1048576, ask for fewer at a time")

// answer collects the items of an array.
type answer struct {
	items []any
	bytes int
}

// add adds a text. It returns false if the answer has become too large, and the caller should stop.
func (a *answer) add(text string) bool {
	a.bytes += len(text)
	a.items = append(a.items, text)
	return a.isFine()
}

func oneIf(is bool) int {
	if is {
		return 1
	}
	return 0
}

func (a *answer) addNull() { a.items = append(a.items, nil) }

func (a *answer) isFine() bool { return a.bytes <= answerBytesMax && len(a.items) <= answerItemsMax }

// checkPopped returns an error if the items exceed what one command may remove.
func (a *answer) checkPopped() error {
	if a.bytes > poppedBytesMax || len(a.items) > poppedItemsMax {
		return errPopped
	}
	return nil
}

// result returns an array of the items.
func (a *answer) result() (any, error) { return a.as(func(items []any) any { return items }) }

// The other results are the forms that have a type of their own in version 3 of the protocol.
func (a *answer) asMap() (any, error) {
	return a.as(func(items []any) any { return server.Map(items) })
}
func (a *answer) asSet() (any, error) {
	return a.as(func(items []any) any { return server.Set(items) })
}
func (a *answer) asPairs() (any, error) {
	return a.as(func(items []any) any { return server.Pairs(items) })
}

func (a *answer) as(form func([]any) any) (any, error) {
	if !a.isFine() {
		return nil, errTooMuch
	}
	if a.items == nil {
		a.items = []any{}
	}
	return form(a.items), nil
}
