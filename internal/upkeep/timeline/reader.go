package timeline

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/base/wait"
	"github.com/replkv/replkv/kv"
)

// This file gathers what a catalog is made of. It decides nothing.

// reader lists an archive and reads its claims. It is safe for concurrent use.
type reader struct {
	*bucket
	latest atomic.Pointer[claims] // the result of index, which rarely changes
	based  sync.Map               // the names of timelines with a joint that have had a base

	mu    sync.Mutex
	known map[string]*claim // by name; a claim never changes
}

// index lists the claims. If the whole bucket is missing, the error matches fs.ErrNotExist.
func (r *reader) index(ctx context.Context) (claims, error) {
	before := r.latest.Load()
	if before == nil {
		before = new(indexClaims(nil))
	}
	listed := make([]archive.Object, 0, len(before.listed)+1)
	err := r.list(ctx, claimsDir, "", func(o archive.Object) error {
		listed = append(listed, o)
		return nil
	})
	if sortByName(listed); slices.Equal(listed, before.listed) {
		return *before, err
	}
	all := indexClaims(listed)
	r.latest.Store(&all)
	return all, err
}

// claims is like index, and reads the claims of the open timelines.
func (r *reader) claims(ctx context.Context) (claims, error) {
	all, err := r.index(ctx)
	if err != nil {
		return all, err
	}
	r.mu.Lock()
	maps.DeleteFunc(r.known, func(name string, _ *claim) bool { return !all.has(name) })
	r.mu.Unlock()
	return r.include(ctx, all, all.open()...)
}

// include returns all with the claims of further timelines.
func (r *reader) include(ctx context.Context, all claims, timelines ...string) (claims, error) {
	timelines = slices.DeleteFunc(slices.Clone(timelines), func(name string) bool { return all.read[name] || !all.claimed(name) })
	if len(timelines) == 0 {
		return all, nil
	}
	var files []archive.Object
	for _, name := range timelines {
		files = append(files, all.files[name]...)
	}
	type result struct {
		claim *claim
		err   error
	}
	var list []*claim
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
	return all.with(timelines, list, damaged), nil
}

var errDamagedClaim = errors.New("the claim is damaged")

func (r *reader) claim(ctx context.Context, name string) (*claim, error) {
	r.mu.Lock()
	c := r.known[name]
	r.mu.Unlock()
	if c != nil {
		return c, nil
	}
	d := r.get(ctx, name)
	defer d.close()
	content, err := io.ReadAll(io.LimitReader(d, maxClaimBytes))
	switch c = (&claim{name: name}); {
	case err != nil:
		return nil, err
	case json.Unmarshal(content, c) != nil || c.nameFor(content) != name:
		return nil, errDamagedClaim
	case c.Version > jointLayout:
		return nil, fmt.Errorf("%w: %s has version %d, but this release supports %d", kv.ErrFormatTooNew, name, c.Version, jointLayout)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.known == nil {
		r.known = map[string]*claim{}
	}
	r.known[name] = c
	return c, nil
}

// anyIndex puts no limit on the base that a plan begins with.
const anyIndex = math.MaxUint64

// tip lists all bases of a timeline. Of its chunks, it lists those that end at from or later, and after the newest base up
// to the index latestBase.
func (r *reader) tip(ctx context.Context, all claims, timeline string, from, latestBase uint64) (*contents, error) {
	if from == 0 && all.originOf(timeline).joins() {
		if t, err := r.withoutBase(ctx, all.contents(timeline)); t != nil || err != nil {
			return t, err
		}
	}
	t := all.contents(timeline)
	if err := r.list(ctx, timeline+basesDir, "", t.add); err != nil {
		return nil, err
	}
	t.sort()
	t.dropEmpty()
	if b := t.baseUpTo(latestBase); b != nil {
		from = max(from, b.index+1)
	}
	err := r.list(ctx, timeline+chunksDir, chunksFrom(timeline, from), t.add)
	t.sort()
	t.dropEmpty()
	return t, err
}

// withoutBase fills t with a single listing. It returns nil if the timeline has a base, because most chunks may then be needless.
func (r *reader) withoutBase(ctx context.Context, t *contents) (*contents, error) {
	if _, based := r.based.Load(t.name); based {
		return nil, nil
	}
	err := r.list(ctx, t.name+"/", "", func(o archive.Object) error {
		if t.add(o); len(t.checksums) > 0 {
			return errEnough
		}
		return nil
	})
	if len(t.checksums) > 0 {
		r.based.Store(t.name, true)
		return nil, err
	}
	t.sort()
	t.dropEmpty()
	return t, err
}

// source returns at least what reader.tip would, with a from of 0.
type source func(all claims, timeline string, latestBase uint64) (*contents, error)

// ascend adds a timeline to found, with the ancestors that its newest point needs.
func (r *reader) ascend(ctx context.Context, all claims, timeline string, get source, found map[string]*contents) (_ claims, err error) {
	passed := map[string]bool{}
	for latestBase := uint64(anyIndex); !passed[timeline]; {
		if all, err = r.include(ctx, all, timeline); err != nil {
			return all, err
		}
		t, err := get(all, timeline, latestBase)
		if err != nil {
			return all, err
		}
		if found[timeline], passed[timeline] = t, true; t.origin.joins() && t.baseUpTo(latestBase) == nil {
			timeline, latestBase = t.origin.Timeline, t.origin.Joint.latestBase()
		}
	}
	return all, nil
}

// lineage returns a catalog with what the newest point of one timeline needs.
func (r *reader) lineage(ctx context.Context, all claims, timeline string) (*catalog, error) {
	found := map[string]*contents{}
	all, err := r.ascend(ctx, all, timeline, func(all claims, name string, latestBase uint64) (*contents, error) {
		t, err := r.tip(ctx, all, name, 0, latestBase)
		if errors.Is(err, fs.ErrNotExist) {
			return all.contents(name), nil
		}
		return t, err
	}, found)
	return catalogWith(all, found), err
}

// listing has the objects of a whole archive, by the first part of their names.
type listing map[string][]archive.Object

func (r *reader) listing(ctx context.Context) (listing, error) {
	l := listing{}
	return l, r.list(ctx, "", "", func(o archive.Object) error {
		if dir, _, _ := strings.Cut(o.Name, "/"); dir+"/" != aliveDir {
			l[dir] = append(l[dir], o)
		}
		return nil
	})
}

// depth says which timelines a catalog has.
type depth bool

const (
	newestOnly depth = false // the open ones, and what their newest points need
	everything depth = true
)

// catalog returns the catalog that a restore goes by.
func (r *reader) catalog(ctx context.Context, l listing, d depth) (_ *catalog, err error) {
	all := indexClaims(l[strings.TrimSuffix(claimsDir, "/")])
	wanted := func(name string) bool { return d == everything || !all.settled[name] }
	if all, err = r.include(ctx, all, all.claimedWith(wanted)...); err != nil {
		return nil, err
	}
	found := map[string]*contents{}
	get := func(all claims, name string, _ uint64) (*contents, error) {
		if found[name] != nil {
			return found[name], nil
		}
		t := all.contents(name)
		for _, o := range l[name] {
			t.add(o)
		}
		t.sort()
		return t, nil
	}
	for name := range l {
		if wanted(name) && found[name] == nil && name+"/" != claimsDir {
			if all, err = r.ascend(ctx, all, name, get, found); err != nil {
				return nil, err
			}
		}
	}
	c := catalogWith(all, found)
	c.trustUnverified()
	return c, nil
}

// readCatalog lists a whole archive.
func readCatalog(ctx context.Context, b *bucket, d depth) (*catalog, error) {
	r := &reader{bucket: b}
	l, err := r.listing(ctx)
	if err != nil {
		return nil, err
	}
	return r.catalog(ctx, l, d)
}

// hasData reports whether a timeline has a base or a chunk.
func (r *reader) hasData(ctx context.Context, timeline string) (found bool, err error) {
	err = r.list(ctx, timeline+"/", "", func(o archive.Object) error {
		if found = parseObject(o) != nil; found {
			return errEnough
		}
		return nil
	})
	return found, err
}
