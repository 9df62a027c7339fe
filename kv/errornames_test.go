package kv_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/replkv/replkv/kv"
)

func TestUpdateNamesTheCounter(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		for value, want := range map[string]error{"secret": kv.ErrNotInteger, "9223372036854775807": kv.ErrOverflow} {
			_, err := s.Set(t.Context(), "month", []byte(value))
			must(t, err)
			for _, reads := range []bool{false, true} {
				_, err = s.Update(t.Context(), func(tx *kv.Tx) error {
					err := errors.Join(tx.Increment("day", 1), tx.Increment("month", 1), tx.Increment("year", 1))
					if reads {
						_, err = tx.Get("month")
					}
					return err
				})
				text := fmt.Sprint(err)
				if !errors.Is(err, want) || kv.OutcomeOf(err) != kv.OutcomeNotDone ||
					!strings.Contains(text, `"month"`) || strings.Contains(text, "day") || strings.Contains(text, value) {
					t.Errorf("the counter holds %q, and Update returns: %v", value, err)
				}
			}
		}
		if left := contents(t, s); len(left) != 1 {
			t.Errorf("the store has %q, want only the bad counter", left)
		}
	})
}

func TestNotFoundNamesTheTable(t *testing.T) {
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx := t.Context()
		table := users(s, byEmail)
		mirror, err := kv.Table[user]{Store: s, Prefix: "users/"}.Mirror(ctx)
		must(t, err)
		check := func(_ kv.Entry[user], err error) {
			t.Helper()
			if text := fmt.Sprint(err); !errors.Is(err, kv.ErrNotFound) || !strings.Contains(text, `"users/"`) || strings.Contains(text, "secret") {
				t.Errorf("the error is: %v", err)
			}
		}
		check(table.Get(ctx, "secret"))
		check(table.Lookup(ctx, "email", "secret"))
		check(mirror.Get("secret"))
		must(t, s.View(ctx, func(tx *kv.ReadTx) error {
			check(table.At(tx).Get("secret"))
			check(table.At(tx).Lookup("email", "secret"))
			return nil
		}))
	})
}
