package timeline

import (
	"context"
	"fmt"
	"maps"
	"slices"
)

// checkPlain returns an error if plain text that goes into tip would follow encrypted data. An empty timeline follows its
// origin. If it has none, every timeline of the archive counts.
func checkPlain(ctx context.Context, r *reader, all claims, tip *contents, from origin) error {
	if tip.furthest() != nil {
		return endsPlain(tip)
	}
	others := map[string]bool{}
	for _, c := range all.list {
		if from.Timeline == "" || c.Timeline == from.Timeline {
			others[c.Timeline] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(others)) {
		other, err := r.tip(ctx, all, name, 0, anyIndex)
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
func endsPlain(t *contents) error {
	if newest := t.furthest(); newest == nil || newest.key == noKey {
		return nil
	}
	return fmt.Errorf("the timeline %s is encrypted, but this member has no key for it; give it Archive.Cipher (--encrypt-to), "+
		"or allow plain text with Archive.Unencrypted (--archive-unencrypted)", t.name)
}
