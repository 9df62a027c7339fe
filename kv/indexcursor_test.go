package kv_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/replkvtest"
)

func fillThree(t *testing.T, s kv.KV) kv.IndexedTable[user] {
	table := users(s, byTag)
	for _, key := range []string{"ann", "bob", "cat"} {
		put(t, table, key, user{Tags: []string{"team"}})
	}
	return table
}

// wantPage returns the cursor after a page of one record.
func wantPage(t *testing.T, table kv.IndexedTable[user], cursor, want string) string {
	t.Helper()
	page, next, err := table.Page(t.Context(), "tag", kv.All(), cursor, 1)
	if err != nil || len(page) != 1 || page[0].Key != want {
		t.Fatalf("the page is %+v, %v; want %s", page, err, want)
	}
	return next
}

func TestStoredCursorStaysValid(t *testing.T) {
	// An earlier release has returned this cursor, for a table with this list.
	const cursor = "lfSYc8Vg0OwNUnM0L2TdVbC8-F6jr8twGWtANxLMf2l8wSPZxpE"
	const list = `{"indexes":[{"name":"tag","unique":false,"ready":true,"added":1}],"cursorKey":"14ltWk4M5AZLbFovMR0qubex50I+ni+Uu+z2wO2XyrY="}`
	onBoth(t, func(t *testing.T, s kv.KV) {
		table := fillThree(t, s)
		wantPage(t, table, "", "ann") // caches another key
		must(t, errOnly(s.Set(t.Context(), "_index/users/list", []byte(list))))
		wantPage(t, table, cursor, "bob")
		wantPage(t, table, cursor, "bob") // with the cached key
	})
}

func TestCachedKeyDoesNotAdmitTheCursorOfAnotherStore(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		table := fillThree(t, s)
		other := fillThree(t, replkvtest.Open(t))
		own := wantPage(t, table, "", "ann")
		foreign := wantPage(t, other, "", "ann")
		if page, _, err := table.Page(t.Context(), "tag", kv.All(), foreign, 1); len(page) > 0 || !errors.Is(err, kv.ErrInvalidCursor) {
			t.Errorf("the page is %+v, %v; want ErrInvalidCursor", page, err)
		}
		wantPage(t, other, foreign, "bob")
		wantPage(t, table, own, "bob")
	})
}

func TestCursorOfAnotherRange(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		table := users(s, byEmail)
		for _, key := range strings.Fields("a1 a2 b1 b2 c1 c2") {
			put(t, table, key, user{Email: key})
		}
		for _, index := range []string{"", "email"} {
			for _, c := range []struct {
				order  []kv.ScanOption
				passed string
				ahead  string
			}{
				{nil, "a", "c"},
				{[]kv.ScanOption{kv.Reverse()}, "c", "a"},
			} {
				_, cursor, err := table.Page(t.Context(), index, kv.Prefix("b"), "", 1, c.order...)
				must(t, err)
				if page, _, err := table.Page(t.Context(), index, kv.Prefix(c.passed), cursor, 5, c.order...); !errors.Is(err, kv.ErrInvalidCursor) {
					t.Errorf("index %q, a cursor past the range %q: %v, %v", index, c.passed, page, err)
				}
				if page, _, err := table.Page(t.Context(), index, kv.Prefix(c.ahead), cursor, 5, c.order...); len(page) != 2 || err != nil {
					t.Errorf("index %q, a cursor before the range %q: %v, %v", index, c.ahead, page, err)
				}
			}
		}
	})
}

func TestCursorInBothDirections(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		table := users(s, byEmail)
		for _, key := range strings.Fields("a b c d e") {
			put(t, table, key, user{Email: key})
		}
		for _, index := range []string{"", "email"} {
			page := func(cursor, want string, opts ...kv.ScanOption) (next string) {
				t.Helper()
				entries, next, err := table.Page(t.Context(), index, kv.All(), cursor, 2, opts...)
				must(t, err)
				got := ""
				for _, e := range entries {
					got += e.Key
				}
				if got != want {
					t.Errorf("index %q: the page has %q, want %q", index, got, want)
				}
				return next
			}
			afterD := page(page("", "ab"), "cd")
			beforeC := page(afterD, "dc", kv.Reverse())
			page(beforeC, "cd")
			if next := page(beforeC, "ba", kv.Reverse()); next != "" {
				t.Errorf("index %q: there is a page before the first", index)
			}
			if _, _, err := table.Page(t.Context(), index, kv.From("e"), afterD, 2, kv.Reverse()); !errors.Is(err, kv.ErrInvalidCursor) {
				t.Errorf("index %q: a cursor past the range gives %v", index, err)
			}
		}
	})
}
