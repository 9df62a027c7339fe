package archiver

import (
	"context"
	"slices"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/upkeep/archiver/catalog"
)

// Retire marks timelines as given up, so that restores ignore them. It changes nothing if one is
// unknown, or if nothing would be left to restore.
func Retire(ctx context.Context, in archive.Bucket, names []string) (r catalog.Retirement, err error) {
	b := &bucket{inner: in}
	c, err := readCatalog(ctx, b, wholeArchive)
	if err == nil {
		r, err = c.Retire(names)
	}
	for _, name := range slices.Backward(slices.Concat(names, r.Earlier)) { // parents first, so that an interruption leaves no new branch
		if err == nil {
			err = b.putBytes(ctx, catalog.RetiredMarkerName(name), catalog.MarkerContent)
		}
	}
	return r, err
}

// Reinstate undoes Retire.
func Reinstate(ctx context.Context, in archive.Bucket, names []string) (r catalog.Retirement, err error) {
	b := &bucket{inner: in}
	c, err := readCatalog(ctx, b, wholeArchive)
	if err == nil {
		r.Earlier, err = c.Reinstate(names)
	}
	for _, name := range slices.Concat(names, r.Earlier) {
		if err == nil {
			err = b.delete(ctx, catalog.RetiredMarkerName(name))
		}
	}
	return r, err
}
