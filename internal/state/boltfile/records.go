package boltfile

import (
	"bytes"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/statemachine"
)

// RecordsBucket holds the records of statemachine.Durable.
var RecordsBucket = []byte("\x00connect")

// Records returns copies of all records.
func Records(tx *bbolt.Tx) (records []statemachine.Record) {
	bucket := tx.Bucket(RecordsBucket)
	if bucket == nil {
		return nil
	}
	c := bucket.Cursor()
	for key, value := c.First(); key != nil; key, value = c.Next() {
		records = append(records, statemachine.Record{Key: bytes.Clone(key), Value: append([]byte{}, value...)})
	}
	return records
}

// PutRecords stores the argument of statemachine.Durable.Commit.
func PutRecords(tx *bbolt.Tx, changed []statemachine.Record) error {
	records, err := tx.CreateBucketIfNotExists(RecordsBucket)
	for i := 0; i < len(changed) && err == nil; i++ {
		if r := &changed[i]; r.Value == nil {
			err = records.Delete(r.Key)
		} else {
			err = records.Put(r.Key, r.Value)
		}
	}
	return err
}
