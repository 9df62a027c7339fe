package main

import (
	"context"
	"iter"
	"time"

	"github.com/replkv/replkv"
	group "github.com/replkv/replkv/bench/single"
	"github.com/replkv/replkv/kv"
)

var (
	_ group.Expiring = embeddedStore{}
	_ group.Indexed  = embeddedStore{}
)

func (s embeddedStore) SetTTL(key string, value []byte, ttl time.Duration) error {
	_, err := s.db.Set(context.Background(), key, value, replkv.TTL(ttl))
	return err
}

var userIndexes = []kv.Index[group.User]{
	{Name: "email", Unique: true, Values: func(u group.User) []string { return []string{u.Email} }},
	{Name: "team", Values: func(u group.User) []string { return []string{u.Team} }},
}

func (s embeddedStore) users() kv.IndexedTable[group.User] {
	return kv.IndexedTable[group.User]{Store: s.db, Prefix: "table/", Indexes: userIndexes}
}

func (s embeddedStore) LoadUsers(users iter.Seq[group.User]) error {
	for u := range users {
		if _, err := s.users().Set(context.Background(), u.ID, u); err != nil {
			return err
		}
	}
	return nil
}

func (s embeddedStore) ByEmail(email string) (group.User, error) {
	e, err := s.users().Lookup(context.Background(), "email", email)
	return e.Value, err
}

func (s embeddedStore) ByTeam(team string) (users []group.User, _ error) {
	for e, err := range s.users().Find(context.Background(), "team", kv.Key(team)) {
		if err != nil {
			return nil, err
		}
		users = append(users, e.Value)
	}
	return users, nil
}
