package archiver

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
)

// checkPlaintextAllowed guards against turning encryption off by accident. It returns an error if
// unencrypted uploads to the timeline tip would follow encrypted data. If tip is empty, it checks
// the timeline that tip was restored from, or every timeline in the archive if there is none.
func checkPlaintextAllowed(ctx context.Context, r *reader, meta catalog.Metadata, tip *catalog.TimelineObjects, from catalog.Origin) error {
	if tip.NewestObject() != nil {
		return checkEndsUnencrypted(tip)
	}
	others := map[string]bool{}
	for _, c := range meta.Records {
		if from.Timeline == "" || c.Timeline == from.Timeline {
			others[c.Timeline] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(others)) {
		other, err := r.listTimeline(ctx, meta, name, 0, catalog.AnyIndex)
		if err != nil {
			return err
		}
		if err := checkEndsUnencrypted(other); err != nil {
			return err
		}
	}
	return nil
}

// checkEndsUnencrypted returns an error if the newest data of a timeline is encrypted.
func checkEndsUnencrypted(t *catalog.TimelineObjects) error {
	if newest := t.NewestObject(); newest == nil || newest.Key == catalog.Unencrypted {
		return nil
	}
	return fmt.Errorf("the timeline %s is encrypted, but this member has no key for it; give it Archive.Cipher (--encrypt-to), "+
		"or allow plain text with Archive.Unencrypted (--archive-unencrypted)", t.Name)
}
