// Command sqlite serves the group single. It uses SQLite through database/sql and a driver in pure
// Go, with a write-ahead log, a sync for each commit, 64 MiB of cache and prepared statements.
package main

import (
	"database/sql"
	"errors"
	"iter"
	"log"
	"path/filepath"

	"github.com/replkv/replkv/bench/single"
)

func main() {
	if !single.Requested() {
		log.Fatal("use: go -C bench run . single")
	}
	single.Serve(open)
}

type store struct {
	*sql.DB
	set, get, scan *sql.Stmt
}

func open(dir string) (single.Store, error) {
	db, err := sql.Open("sqlite", filepath.Join(dir, "sqlite.db")+"?_pragma=journal_mode(WAL)&_pragma=synchronous(FULL)&_pragma=cache_size(-65536)")
	if err != nil {
		return nil, err
	}
	// By default, database/sql keeps only two idle connections. Concurrent callers would keep
	// opening new ones, whose caches are empty.
	db.SetMaxIdleConns(single.Callers)
	_, err = db.Exec("CREATE TABLE IF NOT EXISTS records (key TEXT PRIMARY KEY, value BLOB) WITHOUT ROWID")
	prepare := func(query string) *sql.Stmt {
		statement, failed := db.Prepare(query)
		err = errors.Join(err, failed)
		return statement
	}
	s := store{db, prepare("REPLACE INTO records VALUES (?, ?)"), prepare("SELECT value FROM records WHERE key = ?"),
		prepare("SELECT key, value FROM records WHERE key >= ? ORDER BY key")}
	return &withUsers{store: s}, err
}

// inTx runs fn with a statement in a transaction.
func (s store) inTx(statement *sql.Stmt, fn func(*sql.Stmt) error) error {
	tx, err := s.Begin()
	if err != nil {
		return err
	}
	if err := fn(tx.Stmt(statement)); err != nil {
		return errors.Join(err, tx.Rollback())
	}
	return tx.Commit()
}

func (s store) Set(key string, value []byte) error {
	_, err := s.set.Exec(key, value)
	return err
}

func (s store) Load(items iter.Seq2[string, []byte]) error {
	return s.inTx(s.set, func(set *sql.Stmt) error {
		for key, value := range items {
			if _, err := set.Exec(key, value); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s store) Get(key string) (value []byte, err error) {
	if err = s.get.QueryRow(key).Scan(&value); errors.Is(err, sql.ErrNoRows) {
		return nil, nil
	}
	return value, err
}

func (s store) View(keys []string, visit single.Visit) error {
	return s.inTx(s.get, func(get *sql.Stmt) error {
		for _, key := range keys {
			var value []byte
			if err := get.QueryRow(key).Scan(&value); err != nil {
				return err
			}
			visit(key, value)
		}
		return nil
	})
}

func (s store) Scan(from string, n int, visit single.Visit) error {
	rows, err := s.scan.Query(from)
	if err != nil {
		return err
	}
	var key string
	var value []byte
	for ; n > 0 && err == nil && rows.Next(); n-- {
		err = rows.Scan(&key, &value)
		visit(key, value)
	}
	return errors.Join(err, rows.Err(), rows.Close())
}
