// Sqlite replicates account balances that each node keeps in its own SQLite database. It shows statemachine.Store.
//
//	CLUSTER_APP=sqlite scripts/cluster.sh start
//	curl -d '{"account":"ann","cents":500}' http://127.0.0.1:7301/apply
//	curl 'http://127.0.0.1:7302/query?account=ann'
package main

import (
	"database/sql"
	"encoding/gob"
	"errors"
	"io"
	"net/url"
	"path/filepath"

	"modernc.org/sqlite"
	codes "modernc.org/sqlite/lib"

	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// Entry adds Cents to an account. A query ignores Cents.
type Entry struct {
	Account string
	Cents   int64
}

// ErrBalance rejects an entry.
var ErrBalance = statemachine.NewError("BALANCE", "the balance would be negative or overflow")

// Ledger is a StateMachine with its own store.
type Ledger struct {
	db *sql.DB
	tx *sql.Tx // holds all changes since the last Commit
}

var _ statemachine.Store = (*Ledger)(nil)

func newLedger() *Ledger { return new(Ledger) }

// Apply returns the new balance.
func (l *Ledger) Apply(_ statemachine.Meta, e Entry) (int64, error) {
	balance, err := l.Query(e)
	if err != nil {
		return 0, err
	}
	if balance+e.Cents < 0 {
		return balance, ErrBalance
	}
	balance += e.Cents
	if _, err := l.tx.Exec(`REPLACE INTO accounts VALUES (?, ?)`, e.Account, balance); err != nil {
		// No Entry can make this statement fail, so the failure is local, and this replica must stop. An error that the
		// arguments cause, such as a violated constraint, must be returned without Fatal, or it stops every replica.
		return 0, statemachine.Fatal(err)
	}
	return balance, nil
}

// Query returns a balance. It reads the open transaction, because writes are acknowledged before Commit.
func (l *Ledger) Query(e Entry) (balance int64, _ error) {
	err := l.tx.QueryRow(`SELECT cents FROM accounts WHERE name = ?`, e.Account).Scan(&balance)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return 0, statemachine.Fatal(err) // as in Apply, only because no Entry can cause the error
	}
	return balance, nil
}

// Snapshot streams the accounts, without Connect's records.
func (l *Ledger) Snapshot(w io.Writer) (err error) {
	defer func() {
		// After an I/O error, even in a SELECT, SQLite may roll back and then commit each later statement without the records.
		// A node continues after a failed snapshot, so end the transaction: its next use stops this replica.
		if _, ok := errors.AsType[*sqlite.Error](err); ok {
			_ = l.tx.Rollback()
		}
	}()
	rows, err := l.tx.Query(`SELECT name, cents FROM accounts ORDER BY name`)
	if err != nil {
		return err
	}
	defer rows.Close()
	for encoder := gob.NewEncoder(w); rows.Next(); {
		var e Entry
		if err := rows.Scan(&e.Account, &e.Cents); err != nil {
			return err
		}
		if err := encoder.Encode(e); err != nil {
			return err
		}
	}
	return rows.Err()
}

// Restore replaces the whole state, so it first empties every table, including the records. The next Commit makes that durable.
func (l *Ledger) Restore(r io.Reader) error {
	if _, err := l.tx.Exec(`DELETE FROM accounts; DELETE FROM records`); err != nil {
		return err
	}
	for decoder := gob.NewDecoder(r); ; {
		var e Entry
		if err := decoder.Decode(&e); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if _, err := l.tx.Exec(`INSERT INTO accounts VALUES (?, ?)`, e.Account, e.Cents); err != nil {
			return err
		}
	}
}

// pragmas make every commit durable, because Connect may then compact its log. They also truncate SQLite's WAL to 16 MiB
// after a checkpoint. It would otherwise keep the size of the largest transaction, which after Restore is the whole database.
const pragmas = "?_pragma=journal_mode(WAL)&_pragma=synchronous(FULL)&_pragma=fullfsync(1)&_pragma=journal_size_limit(16777216)"

const schema = `
	CREATE TABLE IF NOT EXISTS accounts (name TEXT PRIMARY KEY, cents INTEGER);
	CREATE TABLE IF NOT EXISTS records (key BLOB PRIMARY KEY, value BLOB)`

// Open opens the database, and returns Connect's records.
func (l *Ledger) Open(dir string) (_ []statemachine.Record, err error) {
	defer func() { err = markCorruption(err) }()
	if l.db, err = sql.Open("sqlite", "file:"+url.PathEscape(filepath.Join(dir, "ledger.db"))+pragmas); err != nil {
		return nil, err
	}
	if err = l.checkIntegrity(); err != nil {
		return nil, err
	}
	if _, err = l.db.Exec(schema); err != nil {
		return nil, err
	}
	if l.tx, err = l.db.Begin(); err != nil {
		return nil, err
	}
	return l.records()
}

// checkIntegrity reads all tables and indexes, because a node rebuilds a store only if Open reports the corruption.
func (l *Ledger) checkIntegrity() error {
	var result string
	if err := l.db.QueryRow(`PRAGMA integrity_check(1)`).Scan(&result); err != nil {
		return err
	}
	if result != "ok" {
		return errors.Join(statemachine.ErrCorrupt, errors.New(result))
	}
	return nil
}

// markCorruption lets the node replace a corrupt database with a peer's state, instead of failing to start.
func markCorruption(err error) error {
	if e, ok := errors.AsType[*sqlite.Error](err); ok {
		if primary := e.Code() & 0xff; primary == codes.SQLITE_CORRUPT || primary == codes.SQLITE_NOTADB {
			return errors.Join(statemachine.ErrCorrupt, err)
		}
	}
	return err
}

func (l *Ledger) records() (records []statemachine.Record, _ error) {
	rows, err := l.tx.Query(`SELECT key, value FROM records`)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var r statemachine.Record
		if err := rows.Scan(&r.Key, &r.Value); err != nil {
			return nil, err
		}
		records = append(records, r)
	}
	return records, rows.Err()
}

// Commit stores Connect's records in the same transaction as the accounts, and begins the next one.
func (l *Ledger) Commit(changed []statemachine.Record) (err error) {
	for _, r := range changed {
		if r.Value == nil {
			_, err = l.tx.Exec(`DELETE FROM records WHERE key = ?`, r.Key)
		} else {
			_, err = l.tx.Exec(`REPLACE INTO records VALUES (?, ?)`, r.Key, r.Value)
		}
		if err != nil {
			return err
		}
	}
	if err := l.tx.Commit(); err != nil {
		return err
	}
	l.tx, err = l.db.Begin()
	return err
}

// Close discards the open transaction. It is also called after Open has failed.
func (l *Ledger) Close() error {
	if l.tx != nil {
		_ = l.tx.Rollback() // a failed Commit has already ended it
	}
	if l.db == nil {
		return nil
	}
	return l.db.Close()
}

func main() { server.Main(server.New(newLedger)) }
