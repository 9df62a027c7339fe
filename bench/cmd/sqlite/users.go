package main

import (
	"database/sql"
	"errors"
	"iter"

	"github.com/replkv/replkv/bench/single"
)

// withUsers adds a table that has a column for each field, so that no JSON is decoded.
type withUsers struct {
	store
	byEmail, byTeam *sql.Stmt
}

var _ single.Indexed = (*withUsers)(nil)

func (s *withUsers) LoadUsers(users iter.Seq[single.User]) error {
	_, err := s.Exec("CREATE TABLE users (id TEXT PRIMARY KEY, email TEXT UNIQUE, team TEXT, note TEXT); CREATE INDEX teams ON users (team)")
	if err != nil {
		return err
	}
	if s.byEmail, err = s.Prepare("SELECT * FROM users WHERE email = ?"); err != nil {
		return err
	}
	if s.byTeam, err = s.Prepare("SELECT * FROM users WHERE team = ?"); err != nil {
		return err
	}
	insert, err := s.Prepare("INSERT INTO users VALUES (?, ?, ?, ?)")
	if err != nil {
		return err
	}
	return s.inTx(insert, func(insert *sql.Stmt) error {
		for u := range users {
			if _, err := insert.Exec(u.ID, u.Email, u.Team, u.Note); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s *withUsers) ByEmail(email string) (u single.User, err error) {
	err = s.byEmail.QueryRow(email).Scan(&u.ID, &u.Email, &u.Team, &u.Note)
	return u, err
}

func (s *withUsers) ByTeam(team string) (users []single.User, _ error) {
	rows, err := s.byTeam.Query(team)
	if err != nil {
		return nil, err
	}
	var u single.User
	for err == nil && rows.Next() {
		err = rows.Scan(&u.ID, &u.Email, &u.Team, &u.Note)
		users = append(users, u)
	}
	return users, errors.Join(err, rows.Err(), rows.Close())
}
