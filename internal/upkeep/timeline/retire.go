package timeline

import (
	"context"
	"fmt"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/upkeep/catalog"
	"github.com/replkv/replkv/kv"
)

// Retire marks timelines as given up. It changes nothing if one is unknown, or if nothing would be left to restore.
func Retire(ctx context.Context, in archive.Bucket, names []string) error {
	b := &bucket{inner: in}
	c, err := readCatalog(ctx, b, everything)
	if err != nil {
		return err
	}
	for _, name := range names {
		if err := c.Knows(name); err != nil {
			return err
		}
		c.Claims.Retired[name] = true
	}
	if len(c.Timelines) > 0 && len(c.Branches()) == 0 {
		return fmt.Errorf("%w: no branch would be left to restore; if another cluster has just begun one, wait for its first base", kv.ErrInvalidArgument)
	}
	for _, name := range names {
		if err := b.putBytes(ctx, catalog.RetiredName(name), catalog.Mark); err != nil {
			return err
		}
	}
	return nil
}

// Reinstate undoes Retire.
func Reinstate(ctx context.Context, in archive.Bucket, names []string) error {
	b := &bucket{inner: in}
	c, err := readCatalog(ctx, b, everything)
	for _, name := range names {
		if err == nil {
			err = c.Knows(name)
		}
	}
	for _, name := range names {
		if err == nil {
			err = b.delete(ctx, catalog.RetiredName(name))
		}
	}
	return err
}
