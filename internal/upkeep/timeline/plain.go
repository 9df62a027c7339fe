package timeline

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/replkv/replkv/internal/upkeep/catalog"
)

// checkPlain returns an error if plain text that goes into tip would follow encrypted data. An empty timeline follows its
// origin. If it has none, every timeline of the archive counts.
func checkPlain(ctx context.Context, r *reader, all catalog.Claims, tip *catalog.Contents, from catalog.Origin) error {
	if tip.Furthest() != nil {
		return endsPlain(tip)
	}
	others := map[string]bool{}
	for _, c := range all.List {
		if from.Timeline == "" || c.Timeline == from.Timeline {
			others[c.Timeline] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(others)) {
		other, err := r.tip(ctx, all, name, 0, catalog.AnyIndex)
		if err != nil {
			return err
		}
		if err := endsPlain(other); err != nil {
			return err
		}
	}
	return nil
}

// endsPlain returns an error if the newest data of a timeline is encrypted.
func endsPlain(t *catalog.Contents) error {
	if newest := t.Furthest(); newest == nil || newest.Key == catalog.NoKey {
		return nil
	}
	return fmt.Errorf("the timeline %s is encrypted, but this member has no key for it; give it Archive.Cipher (--encrypt-to), "+
		"or allow plain text with Archive.Unencrypted (--archive-unencrypted)", t.Name)
}
