package shard

import "errors"

// ErrNoRetain is returned by Retain for a state that cannot be split.
var ErrNoRetain = errors.New("the state cannot be split: give it a method Retain(owns func(key string) bool), " +
	"or use bolt.BucketsWithRetain for an on-disk state")

// DiskRetainer is an on-disk machine that can be split.
type DiskRetainer interface{ Retain(func(string) bool) error }

// StateHolder is an in-memory machine, whose state may be a [Retainer].
type StateHolder interface{ State() any }

// TopicRetainer is the machine of a typed service, which splits its feeds without the help of the state.
type TopicRetainer interface {
	// Topics returns the topics that have events.
	Topics() []string
	RetainTopics(owns func(topic string) bool)
}

// Retain deletes from a state machine all data that belongs to keys for which owns returns false.
//
// An in-memory state must be a [Retainer]. The state of an on-disk machine is a transaction, so the machine itself must have
// the method, with an error result. That machine must be open, and Retain does not commit.
func Retain(machine any, owns func(key string) bool) error {
	switch m := machine.(type) {
	case DiskRetainer:
		return m.Retain(owns)
	case StateHolder:
		if state, ok := m.State().(Retainer); ok {
			state.Retain(owns)
			if feeds, ok := machine.(TopicRetainer); ok {
				feeds.RetainTopics(owns)
			}
			return nil
		}
	}
	return ErrNoRetain
}
