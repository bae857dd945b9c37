package typed

import (
	"errors"
	"fmt"
	"reflect"
	"sync"
)

// IndexID identifies an index within the process.
type IndexID struct {
	State reflect.Type
	Name  string
}

// isIndexMissing has a bool for each IndexID that was passed to Require or Settle. A unique index
// may exist only as a constraint, so no query would reveal that the service lacks it.
var isIndexMissing sync.Map

// Require records that the program has declared a unique index.
func (id IndexID) Require() { isIndexMissing.LoadOrStore(id, true) }

// Settle records that the index was passed to a service, or that it has a last version. One service
// suffices, because a process may run several for the same state, such as two versions in a test.
func (id IndexID) Settle() { isIndexMissing.Store(id, false) }

// CheckUniqueIndexes returns an error for each index of a state that is required and not settled.
func CheckUniqueIndexes(state reflect.Type) (err error) {
	for key, isMissing := range isIndexMissing.Range {
		if id := key.(IndexID); id.State == state && isMissing.(bool) {
			err = errors.Join(err, fmt.Errorf("the unique index %s of %v is declared but not passed to the "+
				"service, so Put would accept duplicates: pass it to server.Typed or server.New, with Since if "+
				"the service is deployed without it; or delete the declaration", id.Name, state))
		}
	}
	return err
}
