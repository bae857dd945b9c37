package statemachine

import (
	"fmt"
	"reflect"
	"strconv"
	"sync"

	"github.com/connectraft/connect/internal/engine/contract"
)

// Indexes stores the entries of all indexes of a state; see [Index]. A state with indexes needs exactly one such field, which its
// commands must not modify. The zero value is empty.
type Indexes struct {
	// entries has these keys and elements, which are part of the snapshot format. PRIMARY is the table key as a part of a Key.
	//
	//	NAME/KEY PRIMARY   the table key as text
	//	NAME=PRIMARY       KEY, so that a row that was changed in place can be found
	//	!NAME KEY          the table keys of two rows, while a unique index has several for KEY
	//	!NAME              the remaining work of an index; the key ends with a space. See indexbuild.go.
	//
	// A space sorts before all characters of a Key.
	entries Map[string, string]
}

// tableIndexes holds the indexes of one Table field, including those that are not active in the current version.
type tableIndexes struct {
	table anyTable
	rows  stored
	// link points to the field Table.indexes.
	link  **tableIndexes
	field *fieldLink
	// all is nil once the table has been replaced and another tableIndexes has taken its place.
	all []*boundIndex
	// isRebuilt is set from indexSet.rebuild until the command ends.
	isRebuilt bool
}

// boundIndex is an index of one state.
//
// Invariant: the entries NAME/KEY PRIMARY and NAME=PRIMARY exist in pairs, unless the index is being removed.
type boundIndex struct {
	*rule
	storedIndex
	of *tableIndexes
	// isOutdated is set from a failed verifySamples until the entries are removed. It is not replicated.
	isOutdated bool
	// loops holds the running loops. Reads may start them concurrently, so changes need loopsMu.
	loops   []*indexLoop
	loopsMu sync.Mutex
}

// storedIndex is the part of Indexes that has one name. The index may no longer be declared.
type storedIndex struct {
	set *indexSet
	// forward, reverse and pending are the prefixes of its keys.
	forward, reverse, pending string
}

func (s *indexSet) stored(name string) storedIndex {
	return storedIndex{set: s, forward: name + "/", reverse: name + "=", pending: pendingPrefix + name + " "}
}

// primaryKey is a table key in the two forms that entries contain.
type primaryKey struct{ part, text string }

func primaryOf(key any) primaryKey {
	switch v := reflect.ValueOf(key); {
	case v.CanInt():
		return primaryKey{string(NewKey(key)), strconv.FormatInt(v.Int(), 10)}
	case v.CanUint():
		return primaryKey{string(NewKey(key)), strconv.FormatUint(v.Uint(), 10)}
	default:
		return primaryKey{string(NewKey(v.String())), v.String()} // a Key is escaped too, because it may contain a space
	}
}

// parsePrimary sets key to the table key with the given text.
func parsePrimary(text string, key reflect.Value) {
	switch {
	case key.CanInt():
		n, _ := strconv.ParseInt(text, 10, 64) // primaryOf has formatted it
		key.SetInt(n)
	case key.CanUint():
		n, _ := strconv.ParseUint(text, 10, 64)
		key.SetUint(n)
	default:
		key.SetString(text)
	}
}

// put updates the active indexes for a row, which is a pointer. It changes nothing if it returns an error.
func (t *tableIndexes) put(key, row any) error {
	type move struct {
		index    *boundIndex
		from, to string
	}
	moves, primary := make([]move, 0, 8), primaryOf(key)
	for _, x := range t.all {
		if !x.isActive() {
			continue
		}
		from, to := x.storedKey(primary), string(x.index.keyOf(row))
		if from == to {
			continue
		}
		if x.index.isUnique && to != "" && len(x.firstRows(to)) > 0 {
			// A row that the backfill has not reached may already have been a duplicate, and must remain writable.
			mayBeOld := from == "" && x.work() != "" && t.table.has(key)
			if !mayBeOld {
				x.set.accessed.refuse()
				return x.set.commands.audit.Record(fmt.Errorf("%s: %w", x.declaration.Name, ErrDuplicate))
			}
		}
		moves = append(moves, move{x, from, to})
	}
	for _, m := range moves {
		m.index.move(primary, m.from, m.to)
	}
	return nil
}

// delete removes a row from the active indexes.
func (t *tableIndexes) delete(key any) {
	primary := primaryOf(key)
	for _, x := range t.all {
		if x.isActive() {
			x.move(primary, x.storedKey(primary), "")
		}
	}
}

func (x *boundIndex) isActive() bool { return x.declaration.AppliesIn(x.set.commands.version) }

// storedKey returns the index key that a row has in the index, or "".
func (x *boundIndex) storedKey(primary primaryKey) string {
	return entriesOf(x.set).At(x.reverse + primary.part)
}

// move changes the index key of a row. An empty key means that the row has no entry.
func (x *boundIndex) move(primary primaryKey, from, to string) {
	if from == to {
		return
	}
	for _, loop := range x.loops {
		loop.beforeMove(primary.text, from+" "+primary.part)
	}

	entries := entriesOf(x.set)
	if from != "" {
		entries.Delete(x.forward + from + " " + primary.part)
		x.recordDuplicates(from)
	}
	if to == "" {
		entries.Delete(x.reverse + primary.part)
		return
	}
	entry := x.forward + to + " " + primary.part
	entries.Set(entry, primary.text)
	entries.Set(x.reverse+primary.part, entry[len(x.forward):][:len(to)]) // shares the memory of the key
	x.recordDuplicates(to)
}

// recordDuplicates updates the pending entry of a key in a unique index. Only an incomplete index can have duplicates.
func (x *boundIndex) recordDuplicates(key string) {
	if !x.index.isUnique || !x.isIncomplete() {
		return
	}
	if rows := x.firstRows(key); len(rows) == 2 {
		entriesOf(x.set).Set(x.pending+key, "rows "+rows[0]+" and "+rows[1])
	} else {
		entriesOf(x.set).Delete(x.pending + key)
	}
	x.set.isChanged = true
}

// firstRows returns the table keys of up to two rows with an index key, as text.
func (x *boundIndex) firstRows(key string) (rows []string) {
	for _, text := range x.set.withPrefix(x.forward + key + " ") {
		rows = append(rows, text)
		if len(rows) == 2 {
			break
		}
	}
	return rows
}

// indexRange selects the positions from <= KEY PRIMARY < to.
type indexRange struct {
	from, to   Key
	isBackward bool
	isReadOnly bool
	// isLoop is set if the service's code runs for each row, and may move rows.
	isLoop bool
}

func exactRange(key Key) indexRange { return indexRange{from: key + " ", to: key + "!"} }

// scan stores the table key of each entry in r in the variable that key points to, and calls visit until that returns false.
func (x *boundIndex) scan(r indexRange, key any, visit func(position string) bool) {
	variable := reflect.ValueOf(key).Elem()
	keys := keyRange[string]{from: x.forward + string(r.from), hasFrom: true, to: x.forward + string(r.to), hasTo: true,
		isBackward: r.isBackward}

	loop := new(indexLoop)
	if r.isLoop && x.set.commands.format >= contract.CollectionsFormat {
		x.setRunning(loop, true)
		defer x.setRunning(loop, false)
	}

	walk(entriesOf(x.set), keys, func(entry, text string) bool {
		position := entry[len(x.forward):]
		parsePrimary(text, variable)
		return !loop.advance(text, position) || visit(position)
	})
}

// eachRow visits the rows from the table key with the text *first, or all if first is nil, until visit returns false.
func (x *boundIndex) eachRow(first *string, options scanOptions, visit func(primary primaryKey, indexKey string) bool) {
	entry, key, row := x.of.rows.newEntry()
	var from any
	if first != nil {
		parsePrimary(*first, key)
		from = key.Interface()
	}
	x.of.rows.scanInto(entry, from, nil, options, func() bool {
		return visit(primaryOf(key.Interface()), string(x.index.keyOf(row.Addr().Interface())))
	})
}

// VerifyIndexes compares each complete index with its table. It is for package smtest.
func (m *machine) VerifyIndexes() (err error) {
	for i := 0; m.commands.indexes != nil && i < len(m.commands.indexes.all) && err == nil; i++ {
		if x := m.commands.indexes.all[i]; x.isActive() && x.work() == "" {
			err = x.verify()
		}
	}
	return err
}

func (x *boundIndex) verify() (err error) {
	surplus := 0
	for range x.set.withPrefix(x.forward) {
		surplus++
	}
	x.eachRow(nil, scanOptions{}, func(primary primaryKey, want string) bool {
		if got := x.storedKey(primary); got != want {
			err = fmt.Errorf("the %s has the key %q for row %q, but its function now returns %q; call Put after changing a row in place",
				x.declaration.Name, got, primary.text, want)
		} else if want != "" {
			surplus--
		}
		return err == nil
	})
	if err == nil && surplus != 0 {
		return fmt.Errorf("the %s has %d entries without a row", x.declaration.Name, surplus)
	}
	return err
}
