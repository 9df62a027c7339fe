package main

import (
	"slices"
	"strings"
	"testing"
)

func TestPrefixSelectsOneTenant(t *testing.T) {
	t.Parallel()
	db, flags := reachableStore(t)
	keys := []string{"t/4/card", "t/42/card", "t/ü/card"}
	setKeys(t, db, "old", keys...)
	history, _ := presentSources(t, db)
	for name, args := range map[string]func(prefix string) []string{
		"del":    func(prefix string) []string { return []string{"del", "--prefix", prefix} },
		"txn":    func(prefix string) []string { return []string{"txn", "del --prefix " + prefix} },
		"copy":   func(prefix string) []string { return append([]string{"copy", prefix}, history...) },
		"export": func(prefix string) []string { return []string{"export", prefix} },
	} {
		for _, prefix := range []string{"t/4", "t/ü"} {
			changesNothing(t, db, exitUsage, "'"+prefix+"*'", append(args(prefix), flags...)...)
		}
		for prefix, want := range map[string][]string{"t/4/": keys[:1], "t/4/*": keys[:1], "t/4*": keys[:2]} {
			setKeys(t, db, "new", keys...)
			out := call(t, 0, "", append(args(prefix), flags...)...)
			items, err := db.GetMany(t.Context(), keys...)
			succeeds(t, err)
			selected := slices.DeleteFunc(slices.Clone(keys), func(key string) bool {
				return string(items[key].Value) == "new" && !strings.Contains(out, key)
			})
			if !slices.Equal(selected, want) {
				t.Errorf("%s %s selects %q, want %q", name, prefix, selected, want)
			}
		}
	}
	changesNothing(t, db, exitUsage, "every key", append([]string{"del", "--prefix", "*"}, flags...)...)
	changesNothing(t, db, exitUsage, "every key", append([]string{"txn", "del --prefix *"}, flags...)...)
}
