// Package settings implements a versioned settings store. Watch [List] for the current settings, or consume [Feed] to receive
// every change.
package settings

import (
	"errors"
	"strings"

	"github.com/connectraft/connect/statemachine"
)

// State holds the settings and their recent changes. It has no plain fields, so a write reruns only the watched reads that it affects.
type State struct {
	Settings statemachine.Map[string, Setting]
	History  statemachine.Map[uint64, Change] // recent changes from before Version2
	Counters statemachine.Map[string, uint64] // a plain version field would make each write rerun all watched reads
	Feed     statemachine.Feed[Change]
}

// Setting is a key and its value.
type Setting struct {
	Key, Value string
	// Version identifies the change that set the value. All keys share one sequence, so a key that is deleted and set again never
	// repeats a version.
	Version uint64
}

// New returns an empty state.
func New() *State { return new(State) }

// The commands of the service, and its errors.
var (
	Set    = statemachine.Write("set", (*State).set)
	Delete = statemachine.Write("delete", (*State).delete).Frees()
	Get    = statemachine.Read("get", (*State).get)
	List   = statemachine.Read("list", (*State).list)
	Latest = statemachine.Read("latest", (*State).latest)

	ErrNotSet   = statemachine.NewError("NOTSET", "there is no such setting")
	ErrConflict = statemachine.NewError("CONFLICT", "the setting has another version")
)

// SetArgs holds a key and its new value.
type SetArgs struct {
	Key, Value string
	// IfVersion, if set, makes the write a compare-and-set: the setting must have this version, or not exist if it is 0.
	IfVersion *uint64
}

// Validate rejects invalid arguments before they enter the log.
func (a SetArgs) Validate() error {
	if a.Key == "" || len(a.Key)+len(a.Value) > 4<<10 {
		return errors.New("want a key, and at most 4 KiB for key and value")
	}
	return nil
}

// set returns the new setting, or the current one with ErrConflict.
func (s *State) set(meta statemachine.Meta, a SetArgs) (Setting, error) {
	if present := s.Settings.At(a.Key); a.IfVersion != nil && *a.IfVersion != present.Version {
		return present, ErrConflict
	}
	setting := Setting{Key: a.Key, Value: a.Value, Version: s.record(meta, Change{Key: a.Key, Value: a.Value})}
	s.Settings.Set(a.Key, setting)
	return setting, nil
}

// KeyArgs identifies a setting.
type KeyArgs struct{ Key string }

// delete returns the version of the change.
func (s *State) delete(meta statemachine.Meta, a KeyArgs) (uint64, error) {
	if _, err := s.get(a); err != nil {
		return 0, err
	}
	s.Settings.Delete(a.Key)
	return s.record(meta, Change{Key: a.Key, IsDeleted: true}), nil
}

func (s *State) get(a KeyArgs) (Setting, error) {
	setting, ok := s.Settings.Get(a.Key)
	if !ok {
		return Setting{}, ErrNotSet
	}
	return setting, nil
}

// ListArgs selects the settings whose keys start with Prefix.
type ListArgs struct{ Prefix string }

// list scans from the prefix to the first key that does not match. Writes outside that range do not rerun it for watchers.
func (s *State) list(a ListArgs) ([]Setting, error) {
	found := []Setting{}
	for key, setting := range s.Settings.From(a.Prefix) {
		if !strings.HasPrefix(key, a.Prefix) {
			break
		}
		found = append(found, setting)
	}
	return found, nil
}
