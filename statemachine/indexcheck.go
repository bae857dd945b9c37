package statemachine

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
)

// This file finds unsafe changes to the declarations of indexes. Nothing here affects how commands are applied.

// sampleRows is the number of rows that matchesSample compares at each end of a table and of its index.
const sampleRows = 64

// checkPartTypes returns an error if the key function passes an unsupported type to NewKey for a
// zero row. A correct function need not accept that row, so other panics are ignored.
func (x *boundIndex) checkPartTypes() (err error) {
	defer func() {
		cause, _ := recover().(keyPartError)
		err = cause.error
	}()

	_, _, row := x.of.rows.newEntry()
	if row.Kind() == reflect.Pointer {
		row.Set(reflect.New(row.Type().Elem()))
	}
	x.index.keyOf(row.Addr().Interface())
	return nil
}

// verifySamples sets isOutdated for the indexes of a state that was just loaded.
func (s *indexSet) verifySamples() {
	for _, x := range s.all {
		x.isOutdated = x.hasMismatch()
	}
}

// hasMismatch reports whether the index is in use, and fails matchesSample.
func (x *boundIndex) hasMismatch() bool {
	// The service version may not be known yet, and the key function of an inactive index may not accept the rows.
	isInUse := x.declaration.Since == 0 && x.declaration.Until == 0
	for range x.set.withPrefix(x.forward) {
		isInUse = x.work() != remove
		break
	}
	return isInUse && !x.matchesSample()
}

// matchesSample reports whether the key function returns the stored keys of some rows. A table on disk has no random access. Its ends
// usually hold the oldest and the newest rows, and those of the index cover a function that omits most rows.
func (x *boundIndex) matchesSample() bool {
	defer func() { _ = recover() }() // a panic of the function is a mismatch; package diskstate records read errors itself
	entry, key, row := x.of.rows.newEntry()
	matches, isBuilt, count := true, x.work() == "", 0
	compare := func() {
		if stored := x.storedKey(primaryOf(key.Interface())); stored != "" || isBuilt {
			matches = matches && stored == string(x.index.keyOf(row.Addr().Interface()))
		}
		count++
	}
	for _, isBackward := range []bool{false, true} {
		count = 0
		x.of.rows.scanInto(entry, nil, nil, scanOptions{isBackward: isBackward}, func() bool { compare(); return count < sampleRows })
		x.scan(indexRange{to: Key("").End(), isBackward: isBackward}, key.Addr().Interface(), func(string) bool {
			x.of.rows.scanInto(entry, key.Interface(), nil, scanOptions{}, func() bool { compare(); return false })
			return count < 2*sampleRows
		})
	}
	return matches
}

func (m *machine) allIndexes() []*boundIndex {
	if m.commands.indexes == nil {
		return nil
	}
	return m.commands.indexes.all
}

// OutdatedIndex returns the name of an index that does not match its key function, or "". It is for package server.
func (m *machine) OutdatedIndex() string {
	for _, x := range m.allIndexes() {
		if x.isOutdated {
			return x.index.name
		}
	}
	return ""
}

// HasIndexMismatch reports whether OutdatedIndex would return a name after a load of the current state. It is for package server.
func (m *machine) HasIndexMismatch() bool {
	return slices.ContainsFunc(m.allIndexes(), (*boundIndex).hasMismatch)
}

// CollectIndexEntries adds the entries of each active index to the map with its name. It is for package smtest.
func (m *machine) CollectIndexEntries(into map[string]map[string]string) {
	for _, x := range m.allIndexes() {
		if x.isActive() {
			entries := maps.Collect(x.set.withPrefix(x.forward))
			maps.Copy(entries, into[x.index.name])
			into[x.index.name] = entries
		}
	}
}

// CheckReplacements returns an error if a version after oldest swaps two unique indexes of a table. It is for package smtest.
func (m *machine) CheckReplacements(oldest int) error {
	for _, old := range m.allIndexes() {
		for _, x := range old.of.all {
			version := x.declaration.Since
			if version > oldest && version == old.declaration.Until && old.index.isUnique && x.index.isUnique {
				return fmt.Errorf("version %d removes the %s and adds the %s, so Put accepts duplicates during the build. Unless that "+
					"version is deployed, remove the old index with Until(%d)", version, old.declaration.Rule, x.declaration.Rule, version+1)
			}
		}
	}
	return nil
}
