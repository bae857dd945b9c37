package main

import (
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/hashicorp/go-memdb"

	"github.com/connectraft/connect/statemachine"
)

// store writes one row in one transaction.
type store func(id uint64, status int) error

// newConnect includes the encoding and decoding of each command, which go-memdb does not need.
func newConnect() (store, error) {
	machine, err := statemachine.NewMachine(newState, append(threeIndexes(), put, statemachine.Atomic[*state]())...)
	return func(id uint64, status int) error {
		request, err := put.With(rowRange{id, 1, status})
		if err != nil {
			return err
		}
		response, err := machine.Apply(statemachine.Meta{Index: id + 1, Version: 1}, request.Command)
		if err != nil {
			return err
		}
		_, err = put.DecodeResponse(response)
		return err
	}, err
}

func newMemDB() (store, error) {
	db, err := memdb.NewMemDB(&memdb.DBSchema{Tables: map[string]*memdb.TableSchema{"rows": {Name: "rows",
		Indexes: map[string]*memdb.IndexSchema{
			"id":     {Name: "id", Unique: true, Indexer: &memdb.UintFieldIndex{Field: "ID"}},
			"name":   {Name: "name", Unique: true, Indexer: &memdb.StringFieldIndex{Field: "Name"}},
			"owner":  {Name: "owner", Indexer: &memdb.StringFieldIndex{Field: "Owner"}},
			"status": {Name: "status", Indexer: &memdb.IntFieldIndex{Field: "Status"}},
		}}}})
	return func(id uint64, status int) error {
		txn := db.Txn(true)
		defer txn.Commit()
		return txn.Insert("rows", new(newRow(id, status)))
	}, err
}

// costs holds the results of each run.
type costs struct{ insert, update, bytes []float64 }

func (c *costs) measure(open func() (store, error), count uint64) error {
	before := liveBytes()
	write, err := open()
	microseconds := func(status int) float64 {
		start := time.Now()
		for id := uint64(0); id < count && err == nil; id++ {
			err = write(id, status)
		}
		return 1e6 * time.Since(start).Seconds() / float64(count)
	}
	c.insert, c.update = append(c.insert, microseconds(0)), append(c.update, microseconds(1))
	c.bytes = append(c.bytes, (liveBytes()-before)/float64(count))
	runtime.KeepAlive(write)
	return err
}

func liveBytes() float64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc)
}

func compareMemDB() error {
	var ours, theirs costs
	for range max(*pairs/5, 1) {
		if err := errors.Join(ours.measure(newConnect, *rowCount/5), theirs.measure(newMemDB, *rowCount/5)); err != nil {
			return err
		}
	}
	printRow := func(name, format string, a, b []float64) {
		fmt.Printf("| three indexes: %s | "+format+"; go-memdb "+format+" |\n", name, quantile(a, 0.5), quantile(b, 0.5))
	}
	printRow("insert", "%.1f µs", ours.insert, theirs.insert)
	printRow("update of one indexed field", "%.1f µs", ours.update, theirs.update)
	printRow("memory per row", "%.0f bytes", ours.bytes, theirs.bytes)
	return nil
}
