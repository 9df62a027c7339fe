package kv_test

import (
	"errors"
	"maps"
	"testing"
	"time"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/tuple"
)

func TestMigrateAndClearNeedASeparator(t *testing.T) {
	accepted := map[string]bool{
		"user":                                 false,
		"tenants/1":                            false,
		"café":                                 false,
		"log0000000000000":                     false,
		tuple.String("acme") + "user":          false,
		"users/":                               true,
		"users:":                               true,
		"users_":                               true,
		"t/" + tuple.String("acme"):            true,
		"t/" + tuple.Int('A'):                  true,
		"t/" + tuple.Time(time.Unix(1e9, '7')): true,
	}
	onBoth(t, func(t *testing.T, s kv.KV) {
		ctx := t.Context()
		grow := func(u user) user { return user{Age: u.Age + 1} }
		for prefix, ok := range accepted {
			tenant := kv.Sub(s, "a/")
			plain := kv.Table[user]{Store: tenant, Prefix: prefix}
			indexed := kv.IndexedTable[user]{Store: tenant, Prefix: prefix}
			_, err := plain.Set(ctx, "_orders/1", user{})
			must(t, err)
			before := contents(t, s)
			for _, err := range []error{plain.Migrate(ctx, "m1/"+prefix, grow), indexed.Migrate(ctx, "m2/"+prefix, grow), indexed.Clear(ctx)} {
				if (err == nil) != ok || (!ok && !errors.Is(err, kv.ErrInvalidArgument)) {
					t.Errorf("prefix %q: got %v, want accepted = %v", prefix, err, ok)
				}
			}
			if after := contents(t, s); !ok && !maps.Equal(before, after) {
				t.Errorf("prefix %q: the refused calls have changed %q to %q", prefix, before, after)
			}
		}
	})
}
