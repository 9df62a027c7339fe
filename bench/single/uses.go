package single

import (
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

// This file has the rows for what only some of the stores offer.

// Expiring is a Store whose keys can have a TTL.
type Expiring interface {
	SetTTL(key string, value []byte, ttl time.Duration) error
}

// Indexed is a Store with a table of users, which has a unique index of their emails and an index
// of their teams.
type Indexed interface {
	LoadUsers(users iter.Seq[User]) error
	ByEmail(email string) (User, error)
	ByTeam(team string) ([]User, error)
}

// User is a record of that table.
type User struct {
	ID, Email, Team, Note string
}

const teamSize = 20

func emailOf(user int) string { return fmt.Sprintf("user%d@example.org", user) }
func teamOf(team int) string  { return fmt.Sprint("team", team) }

// useEmpty makes the trial use a new directory.
func (t *trial) useEmpty() {
	t.Dir = filepath.Join(t.Dir, "..", "empty")
	t.fail(errors.Join(os.RemoveAll(t.Dir), os.MkdirAll(t.Dir, 0o700)))
}

func (t *trial) use() {
	t.useEmpty()
	t.with(func() {
		if s, ok := t.store.(Expiring); ok {
			t.expiring(s)
		}
		if s, ok := t.store.(Indexed); ok {
			t.indexed(s)
		}
	})
}

func (t *trial) expiring(s Expiring) {
	set := func(i int) error { return s.SetTTL(keyOf(t.scattered(i)), recordOf(t.scattered(i)), time.Hour) }
	t.fail(set(0))
	t.repeat("Set with a TTL, 1 caller", t.Keys/2, func(i int) { t.fail(set(i)) })
	const callers = 64
	t.repeat("Set with a TTL, 64 callers", t.Keys/2/callers, func(round int) {
		var errs [callers]error
		var all sync.WaitGroup
		for i := range errs {
			all.Go(func() { errs[i] = set(t.Keys/2 + callers*round + i) })
		}
		all.Wait()
		t.fail(errors.Join(errs[:]...))
	})
	t.results[len(t.results)-1].Value /= callers
	t.get(0)
	t.get(t.Keys / 2)
}

func (t *trial) indexed(s Indexed) {
	teams := t.Keys / 50 / teamSize
	t.fail(s.LoadUsers(func(yield func(User) bool) {
		for i := range teams * teamSize {
			if !yield(User{ID: keyOf(i), Email: emailOf(i), Team: teamOf(i % teams), Note: strings.Repeat("n", 80)}) {
				return
			}
		}
	}))
	t.cached("Lookup in a unique index", teams*teamSize, func(i int) {
		user, err := s.ByEmail(emailOf(i))
		if err != nil || user.ID != keyOf(i) {
			t.fail(fmt.Errorf("%s leads to %+v: %v", emailOf(i), user, err))
		}
	})
	t.cached("Find of 20 records", teams, func(i int) {
		users, err := s.ByTeam(teamOf(i))
		if err != nil || len(users) != teamSize || users[0].Team != teamOf(i) {
			t.fail(fmt.Errorf("%s has the users %+v: %v", teamOf(i), users, err))
		}
	})
}
