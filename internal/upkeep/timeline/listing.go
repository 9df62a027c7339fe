package timeline

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/upkeep/catalog"
)

// This file lists a whole archive for a restore. It cannot go by the claims alone, because a timeline may have lost them.

// depth says which timelines a catalog has.
type depth bool

const (
	newestOnly depth = false // the open ones, and what their newest points need
	everything depth = true
)

// listing has the objects of an archive, by the first part of their names.
type listing struct {
	objects map[string][]archive.Object
	skipped bool // it lacks chunks
}

// fewChunks is how many chunks of a timeline are cheaper to list than to skip.
const fewChunks = 16

// listing skips the chunks of long timelines unless d is everything, once the server has shown that it lists in order.
func (r *reader) listing(ctx context.Context, d depth) (l listing, err error) {
	l.objects = map[string][]archive.Object{}
	previous, listed, sorted := "", 0, true
	for after, more := "", true; more && err == nil; {
		chunks := 0
		more = false
		err = r.list(ctx, "", after, func(o archive.Object) error {
			previous, listed, sorted = o.Name, listed+1, sorted && o.Name > previous
			dir, _, _ := strings.Cut(o.Name, "/")
			if dir+"/" != aliveDir {
				l.objects[dir] = append(l.objects[dir], o)
			}
			if chunks++; !strings.HasPrefix(o.Name, dir+catalog.ChunksDir) || len(l.objects[dir]) == 1 {
				chunks = 0
			}
			if d == newestOnly && sorted && listed > orderProof && chunks > fewChunks {
				after, more, l.skipped = dir+catalog.ChunksDir+"z", true, true // the names of chunks go on with digits
				previous = after
				return errEnough
			}
			return nil
		})
	}
	return l, err
}

// catalog returns the catalog that a restore goes by.
func (r *reader) catalog(ctx context.Context, d depth) (*catalog.Catalog, error) {
	l, err := r.listing(ctx, d)
	all := catalog.IndexClaims(l.objects[strings.TrimSuffix(catalog.ClaimsDir, "/")])
	if err == nil && l.skipped { // so that no claimed timeline depends on the order of the listing
		all, err = r.index(ctx)
	}
	if err != nil {
		return nil, err
	}
	wanted := func(name string) bool { return d == everything || !all.Settled[name] }
	if all, err = r.include(ctx, all, all.ClaimedWith(wanted)...); err != nil {
		return nil, err
	}
	found, from := map[string]*catalog.Contents{}, map[string]uint64{}
	get := func(all catalog.Claims, name string, latestBase uint64) (*catalog.Contents, error) {
		switch t := found[name]; {
		case t != nil && (!l.skipped || t.BaseUpTo(min(latestBase, from[name])) == t.BaseUpTo(from[name])):
			return t, nil
		case l.skipped:
			from[name] = latestBase
			return r.tip(ctx, all, name, 0, latestBase)
		}
		t := all.Contents(name)
		for _, o := range l.objects[name] {
			t.Add(o)
		}
		t.Sort()
		return t, nil
	}
	names := slices.Sorted(maps.Keys(l.objects))
	if l.skipped {
		names = append(names, all.Open()...)
	}
	for _, name := range names {
		if wanted(name) && found[name] == nil && name+"/" != catalog.ClaimsDir && (!l.skipped || all.Claimed(name) || slices.ContainsFunc(l.objects[name], isData)) {
			if all, err = r.ascend(ctx, all, name, get, found); err != nil {
				return nil, err
			}
		}
	}
	c := catalog.New(all, found)
	c.TrustUnverified()
	return c, nil
}

func isData(o archive.Object) bool { return catalog.ParseObject(o) != nil }

// readCatalog lists an archive.
func readCatalog(ctx context.Context, b *bucket, d depth) (*catalog.Catalog, error) {
	return (&reader{bucket: b}).catalog(ctx, d)
}
