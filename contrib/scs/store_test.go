package replkvscs_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/alexedwards/scs/v2"

	"github.com/replkv/replkv"
	replkvscs "github.com/replkv/replkv/contrib/scs"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

var (
	_ scs.CtxStore         = (*replkvscs.Store)(nil)
	_ scs.IterableStore    = (*replkvscs.Store)(nil)
	_ scs.IterableCtxStore = (*replkvscs.Store)(nil)
)

const day = 24 * time.Hour

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// has checks which sessions exist, as a text such as "map[a:[1]]".
func has(t *testing.T, s *replkvscs.Store, want string, absent ...string) {
	t.Helper()
	all, err := s.All()
	if all == nil || fmt.Sprint(all) != want {
		t.Errorf("All: %v, %v; want %s", all, err, want)
	}
	for token, data := range all {
		if got, found, err := s.Find(token); !found || string(got) != string(data) {
			t.Errorf("Find(%q): %v, %v, %v", token, got, found, err)
		}
	}
	for _, token := range absent {
		if _, found, err := s.Find(token); found || err != nil {
			t.Errorf("Find(%.20q): %v, %v", token, found, err)
		}
	}
}

func TestDeadlines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 1)
		s := replkvscs.New(replkv.Sub(c.DB(0), "sessions/"))
		has(t, s, "map[]", "", "none", strings.Repeat("x", 1<<20), "\xff\x00")
		for token, left := range map[string]time.Duration{"past": -time.Hour, "brief": time.Millisecond, "day": day, "year": 365 * day, "cut": day} {
			check(t, s.Commit(token, []byte{'\n'}, time.Now().Add(left)))
		}
		check(t, errors.Join(s.Commit("cut", nil, time.Time{}), s.Commit("ever", nil, time.Now().AddDate(20000, 0, 0)), s.Delete("")))
		time.Sleep(5 * time.Second)
		has(t, s, "map[day:[10] ever:[] year:[10]]", "past", "brief", "cut")
		if n, err := c.DB(0).Count(t.Context(), kv.All()); n != 3 {
			t.Errorf("%d keys are left, %v", n, err)
		}

		c.Stop(0)
		time.Sleep(40 * day)
		c.Restart(0)
		has(t, replkvscs.New(replkv.Sub(c.DB(0), "sessions/")), "map[ever:[] year:[10]]", "day")
	})
}

func TestServerWithoutLongLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 1)
		s := replkvscs.New(c.Client())
		check(t, errors.Join(s.Commit("b", nil, time.Now().Add(31*day)), s.Commit("c", nil, time.Now().Add(365*day))))
		if item, err := c.DB(0).Get(t.Context(), "b"); err != nil || item.Lease != 0 {
			t.Fatalf("this test needs a server that refuses long leases: %v, %v", item, err)
		}
		c.Stop(0)
		time.Sleep(40 * day)
		c.Restart(0)
		check(t, s.Commit("a", nil, time.Now().Add(31*day)))
		has(t, s, "map[a:[] c:[]]", "b")
		if _, err := c.DB(0).Get(t.Context(), "b"); !errors.Is(err, kv.ErrNotFound) {
			t.Errorf("the ended session is still stored: %v", err)
		}
	})
}

func TestLogoutOutlastsRequestInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := replkvtest.NewCluster(t, 3)
		var replicas [3]*scs.SessionManager
		for i := range replicas {
			replicas[i] = &scs.SessionManager{Store: replkvscs.New(c.DB(i)), Lifetime: day, IdleTimeout: 5 * time.Second, Codec: scs.GobCodec{}}
		}
		load := func(i int, token string) context.Context {
			ctx, err := replicas[i].Load(t.Context(), token)
			check(t, err)
			return ctx
		}
		login := load(0, "")
		replicas[0].Put(login, "user", "ann")
		token, _, err := replicas[0].Commit(login)
		check(t, err)

		slow := load(1, token)
		if user := replicas[1].GetString(slow, "user"); user != "ann" {
			t.Fatalf("another replica sees the user %q", user)
		}
		check(t, replicas[2].Destroy(load(2, token)))
		time.Sleep(time.Minute) // far beyond the stored deadline
		_, _, err = replicas[1].Commit(slow)
		check(t, err)
		for i, r := range replicas {
			if r.Exists(load(i, token), "user") {
				t.Errorf("the login is back on replica %d", i)
			}
		}
	})
}
