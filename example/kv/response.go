package main

import (
	"errors"
	"fmt"

	"github.com/connectraft/connect/server"
)

var (
	errSyntax           = errors.New("syntax error")
	errResponseTooLarge = errors.New("the answer has more than 64 MiB or 4194304 elements, ask for less at a time")
)

func errArity(name string) error {
	return fmt.Errorf("wrong number of arguments for '%s' command", name)
}

// Response size limits. A short command can request a large value thousands of times.
const (
	responseBytesMax = 64 << 20
	responseItemsMax = 4 << 20
)

// Limits on the elements that one command removes and returns. The response must fit in a peer message.
const (
	poppedBytesMax = 32 << 20
	poppedItemsMax = 1 << 20
)

var errPopTooLarge = errors.New("the elements have more than 32 MiB or are more than 1048576, ask for fewer at a time")

// arrayBuilder builds an array response and tracks its size.
type arrayBuilder struct {
	items []any
	bytes int
}

// add appends a string. It returns false once the response exceeds the size limits.
func (a *arrayBuilder) add(text string) bool {
	a.bytes += len(text)
	a.items = append(a.items, text)
	return a.fits()
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// addOrNull appends text if exists is true, and otherwise null.
func (a *arrayBuilder) addOrNull(text string, exists bool) {
	a.bytes += len(text)
	a.items = append(a.items, orNull(text, exists))
}

func (a *arrayBuilder) fits() bool {
	return a.bytes <= responseBytesMax && len(a.items) <= responseItemsMax
}

// checkPopped returns an error if the items exceed the limits for a single pop.
func (a *arrayBuilder) checkPopped() error {
	if a.bytes > poppedBytesMax || len(a.items) > poppedItemsMax {
		return errPopTooLarge
	}
	return nil
}

func (a *arrayBuilder) result() (any, error) { return a.as(func(items []any) any { return items }) }

// asMap, asSet and asPairs return the items in the corresponding RESP3 form.
func (a *arrayBuilder) asMap() (any, error) {
	return a.as(func(items []any) any { return server.Map(items) })
}
func (a *arrayBuilder) asSet() (any, error) {
	return a.as(func(items []any) any { return server.Set(items) })
}
func (a *arrayBuilder) asPairs() (any, error) {
	return a.as(func(items []any) any { return server.Pairs(items) })
}

func (a *arrayBuilder) as(form func([]any) any) (any, error) {
	if !a.fits() {
		return nil, errResponseTooLarge
	}
	if a.items == nil {
		a.items = []any{}
	}
	return form(a.items), nil
}
