package timeline

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/internal/upkeep/catalog"
	"github.com/replkv/replkv/kv"
)

// This file gathers what a catalog is made of. It decides nothing.

// reader lists an archive and reads its claims. It is safe for concurrent use.
type reader struct {
	*bucket
	latest atomic.Pointer[catalog.Claims] // the result of index, which rarely changes
	based  sync.Map                       // the names of timelines with a joint that have had a base

	mu    sync.Mutex
	known map[string]*catalog.Claim // by name; a claim never changes
}

// index lists the claims. If the whole bucket is missing, the error matches fs.ErrNotExist.
func (r *reader) index(ctx context.Context) (catalog.Claims, error) {
	before := r.latest.Load()
	if before == nil {
		before = new(catalog.IndexClaims(nil))
	}
	listed := make([]archive.Object, 0, len(before.Listed)+1)
	err := r.list(ctx, catalog.ClaimsDir, "", func(o archive.Object) error {
		listed = append(listed, o)
		return nil
	})
	if catalog.SortByName(listed); slices.Equal(listed, before.Listed) {
		return *before, err
	}
	all := catalog.IndexClaims(listed)
	r.latest.Store(&all)
	return all, err
}

// claims is like index, and reads the claims of the open timelines.
func (r *reader) claims(ctx context.Context) (catalog.Claims, error) {
	all, err := r.index(ctx)
	if err != nil {
		return all, err
	}
	r.mu.Lock()
	maps.DeleteFunc(r.known, func(name string, _ *catalog.Claim) bool { return !all.Has(name) })
	r.mu.Unlock()
	return r.include(ctx, all, all.Open()...)
}

// include returns all with the claims of further timelines.
func (r *reader) include(ctx context.Context, all catalog.Claims, timelines ...string) (catalog.Claims, error) {
	timelines = slices.DeleteFunc(slices.Clone(timelines), func(name string) bool { return all.Read[name] || !all.Claimed(name) })
	if len(timelines) == 0 {
		return all, nil
	}
	var files []archive.Object
	for _, name := range timelines {
		files = append(files, all.Files[name]...)
	}
	type result struct {
		claim *catalog.Claim
		err   error
	}
	var list []*catalog.Claim
	var damaged []string
	for some := range slices.Chunk(files, aheadObjects) {
		for i, got := range wait.All(some, func(o archive.Object) (got result) {
			got.claim, got.err = r.claim(ctx, o.Name)
			return got
		}) {
			switch {
			case got.err == nil:
				list = append(list, got.claim)
			case errors.Is(got.err, errDamagedClaim):
				damaged = append(damaged, some[i].Name)
			case !errors.Is(got.err, fs.ErrNotExist): // otherwise it was deleted in the meantime
				return all, got.err
			}
		}
	}
	return all.With(timelines, list, damaged), nil
}

var errDamagedClaim = errors.New("the claim is damaged")

func (r *reader) claim(ctx context.Context, name string) (*catalog.Claim, error) {
	r.mu.Lock()
	c := r.known[name]
	r.mu.Unlock()
	if c != nil {
		return c, nil
	}
	d := r.get(ctx, name)
	defer d.close()
	content, err := io.ReadAll(io.LimitReader(d, catalog.MaxClaimBytes))
	switch c = (&catalog.Claim{Name: name}); {
	case err != nil:
		return nil, err
	case json.Unmarshal(content, c) != nil || c.NameFor(content) != name:
		return nil, errDamagedClaim
	case c.Version > catalog.JointLayout:
		return nil, fmt.Errorf("%w: %s has version %d, but this release supports %d", kv.ErrFormatTooNew, name, c.Version, catalog.JointLayout)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.known == nil {
		r.known = map[string]*catalog.Claim{}
	}
	r.known[name] = c
	return c, nil
}

// tip lists all bases of a timeline. Of its chunks, it lists those that end at from or later, and after the newest base up
// to the index latestBase.
func (r *reader) tip(ctx context.Context, all catalog.Claims, timeline string, from, latestBase uint64) (*catalog.Contents, error) {
	if from == 0 && all.OriginOf(timeline).Joins() {
		if t, err := r.withoutBase(ctx, all.Contents(timeline)); t != nil || err != nil {
			return t, err
		}
	}
	t := all.Contents(timeline)
	if err := r.list(ctx, timeline+catalog.BasesDir, "", t.Add); err != nil {
		return nil, err
	}
	t.Sort()
	t.DropEmpty()
	if b := t.BaseUpTo(latestBase); b != nil {
		from = max(from, b.Index+1)
	}
	err := r.list(ctx, timeline+catalog.ChunksDir, catalog.ChunksFrom(timeline, from), t.Add)
	t.Sort()
	t.DropEmpty()
	return t, err
}

// withoutBase fills t with a single listing. It returns nil if the timeline has a base, because most chunks may then be needless.
func (r *reader) withoutBase(ctx context.Context, t *catalog.Contents) (*catalog.Contents, error) {
	if _, based := r.based.Load(t.Name); based {
		return nil, nil
	}
	err := r.list(ctx, t.Name+"/", "", func(o archive.Object) error {
		if t.Add(o); len(t.Checksums) > 0 {
			return errEnough
		}
		return nil
	})
	if len(t.Checksums) > 0 {
		r.based.Store(t.Name, true)
		return nil, err
	}
	t.Sort()
	t.DropEmpty()
	return t, err
}

// source returns at least what reader.tip would, with a from of 0.
type source func(all catalog.Claims, timeline string, latestBase uint64) (*catalog.Contents, error)

// ascend adds a timeline to found, with the ancestors that its newest point needs.
func (r *reader) ascend(ctx context.Context, all catalog.Claims, timeline string, get source, found map[string]*catalog.Contents) (_ catalog.Claims, err error) {
	passed := map[string]bool{}
	for latestBase := uint64(catalog.AnyIndex); !passed[timeline]; {
		if all, err = r.include(ctx, all, timeline); err != nil {
			return all, err
		}
		t, err := get(all, timeline, latestBase)
		if err != nil {
			return all, err
		}
		if found[timeline], passed[timeline] = t, true; t.Origin.Joins() && t.BaseUpTo(latestBase) == nil {
			timeline, latestBase = t.Origin.Timeline, t.Origin.Joint.LatestBase()
		}
	}
	return all, nil
}

// lineage returns a catalog with what the newest point of one timeline needs.
func (r *reader) lineage(ctx context.Context, all catalog.Claims, timeline string) (*catalog.Catalog, error) {
	found := map[string]*catalog.Contents{}
	all, err := r.ascend(ctx, all, timeline, func(all catalog.Claims, name string, latestBase uint64) (*catalog.Contents, error) {
		t, err := r.tip(ctx, all, name, 0, latestBase)
		if errors.Is(err, fs.ErrNotExist) {
			return all.Contents(name), nil
		}
		return t, err
	}, found)
	return catalog.New(all, found), err
}

// hasData reports whether a timeline has a base or a chunk.
func (r *reader) hasData(ctx context.Context, timeline string) (found bool, err error) {
	err = r.list(ctx, timeline+"/", "", func(o archive.Object) error {
		if found = catalog.ParseObject(o) != nil; found {
			return errEnough
		}
		return nil
	})
	return found, err
}
