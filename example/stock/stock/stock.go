// Package stock tracks a warehouse's inventory. Both the server and its clients import it. The state is on disk, so it can be
// larger than memory.
package stock

import (
	"encoding/binary"
	"errors"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/statemachine"
)

// Bucket is the bbolt bucket that maps items to their counts.
const Bucket = "items"

// Change adds Count units of an item, or removes units if Count is negative.
type Change struct {
	Item  string
	Count int64
}

// Validate runs on the node that receives the command. A command that fails it never enters the log.
func (c Change) Validate() error {
	if c.Item == "" || len(c.Item) > bbolt.MaxKeySize {
		return errors.New("item name is empty or too long")
	}
	return nil
}

func move(tx *bbolt.Tx, _ statemachine.Meta, c Change) (left int64, err error) {
	items, item := tx.Bucket([]byte(Bucket)), []byte(c.Item)
	has, _ := binary.Varint(items.Get(item))
	if has+c.Count < 0 {
		return has, ErrShort // check before writing: an error does not roll back writes
	}
	return has + c.Count, items.Put(item, binary.AppendVarint(nil, has+c.Count))
}

func count(tx *bbolt.Tx, item string) (int64, error) {
	n, _ := binary.Varint(tx.Bucket([]byte(Bucket)).Get([]byte(item)))
	return n, nil
}

// total scans all items. It does not block writes.
func total(tx *bbolt.Tx, _ struct{}) (sum int64, err error) {
	err = tx.Bucket([]byte(Bucket)).ForEach(func(_, value []byte) error {
		n, _ := binary.Varint(value)
		sum += n
		return nil
	})
	return sum, err
}

// The commands of the service, and its error.
var (
	Move     = statemachine.Write("move", move)
	Count    = statemachine.Read("count", count)
	Total    = statemachine.Read("total", total)
	ErrShort = statemachine.NewError("SHORT", "there are not so many")
)
