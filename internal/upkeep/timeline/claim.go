package timeline

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/kv"
)

const (
	claimsDir     = "timelines/"
	maxClaimBytes = 1 << 20
	// These are the versions of claims.
	plainLayout, compressedLayout = 1, 2
	// These end the names of marks, which are beside the claims.
	rivalsSuffix, retiredSuffix = ".rivals", ".retired"
)

// claim is a leader's statement that a timeline belongs to its cluster.
type claim struct {
	Version  int    `json:"version"`
	Timeline string `json:"timeline"`
	Term     uint64 `json:"term"`
	// DirHashes identify the directories of the members. A directory has a random ID and belongs to
	// one cluster for life, whereas a cluster that is founded again has the same ID as before.
	DirHashes []string `json:"witnesses"`
	Origin    origin   `json:"origin,omitzero"`
	// Split is true if the cluster has left the timeline of its origin, because a copy of it writes there. Took has the
	// seals of the objects there that belong to this cluster's log, and not to the copy's.
	Split bool     `json:"split,omitzero"`
	Took  []uint64 `json:"took,omitempty"`
	// Retention is the leader's setting. It is negative if everything is kept, and zero if it is not recorded.
	Retention time.Duration `json:"retentionNanoseconds,omitzero"`
	// Index and Seal identify the newest entry that the leader had applied. They may be zero.
	Index uint64 `json:"index,omitzero"`
	Seal  uint64 `json:"seal,omitzero,string"`
	// Reach is the cluster's revision. It is known before the timeline has any data, and may be zero.
	Reach datadir.Reach `json:"reach,omitzero"`

	name string
}

// origin is the point of an archive from which a cluster was restored.
type origin struct {
	Timeline string `json:"timeline"`
	archive.Point
	// Line is the timeline whose continuations the restore was told to follow, if any. It outlasts that timeline.
	Line string `json:"line,omitempty"`
}

// digest returns a short name that is as random as its parts.
func digest(parts ...any) string {
	sum := sha256.Sum256(fmt.Appendln(nil, parts...))
	return hex.EncodeToString(sum[:8])
}

// put stores the claim. Its name ends with a digest of its content.
func (c *claim) put(ctx context.Context, b *bucket) error {
	c.Version = max(c.Version, plainLayout)
	content, err := json.Marshal(c)
	if err != nil {
		return err
	}
	c.name = c.nameFor(content)
	return b.putBytes(ctx, c.name, content)
}

func (c *claim) nameFor(content []byte) string {
	return fmt.Sprintf("%s%s_%d_%s.json", claimsDir, c.Timeline, c.Term, digest(string(content)))
}

// claims contains the claims and the marks of an archive.
type claims struct {
	list    []*claim
	damaged []string        // names
	rivals  map[pair]bool   // timelines that were written at the same time
	retired map[string]bool // timelines that an operator has given up
	names   []string        // of all these objects, sorted
}

// pair contains two timelines in the order of their names.
type pair [2]string

func pairOf(a, b string) pair { return pair{min(a, b), max(a, b)} }

func (p pair) markName() string { return claimsDir + p[0] + "_" + p[1] + rivalsSuffix }

func retiredName(timeline string) string { return claimsDir + timeline + retiredSuffix }

// mark is the content of every mark. Some servers refuse empty objects.
var mark = []byte("\n")

// readClaims reads all claims, except for those that known has already. If the whole bucket is missing, the error
// matches fs.ErrNotExist.
func readClaims(ctx context.Context, b *bucket, known claims) (all claims, err error) {
	err = b.list(ctx, claimsDir, "", func(o archive.Object) error {
		all.names = append(all.names, o.Name)
		return nil
	})
	if err != nil {
		return claims{}, err
	}
	slices.Sort(all.names)
	all.rivals, all.retired = map[pair]bool{}, map[string]bool{}
	read := map[string]*claim{}
	for _, c := range known.list {
		read[c.name] = c
	}
	for _, name := range all.names {
		switch stem := strings.TrimSuffix(path.Base(name), path.Ext(name)); path.Ext(name) {
		case rivalsSuffix:
			one, other, _ := strings.Cut(stem, "_")
			all.rivals[pairOf(one, other)] = true
		case retiredSuffix:
			all.retired[stem] = true
		case ".json":
			if c := read[name]; c != nil {
				all.add(c)
			} else if err := all.read(ctx, b, name); err != nil {
				return claims{}, err
			}
		}
	}
	return all, nil
}

func (all *claims) read(ctx context.Context, b *bucket, name string) error {
	d := b.get(ctx, name)
	defer d.close()
	content, err := io.ReadAll(io.LimitReader(d, maxClaimBytes))
	switch c := (&claim{name: name}); {
	case errors.Is(err, fs.ErrNotExist): // deleted in the meantime
	case err != nil:
		return err
	case json.Unmarshal(content, c) != nil || c.nameFor(content) != name:
		all.damaged = append(all.damaged, name)
	case c.Version > compressedLayout:
		return fmt.Errorf("%w: %s has version %d, but this release supports %d", kv.ErrFormatTooNew, name, c.Version, compressedLayout)
	default:
		all.add(c)
	}
	return nil
}

func (all *claims) add(c *claim) {
	if all.list = append(all.list, c); c.Split {
		all.rivals[pairOf(c.Timeline, c.Origin.Timeline)] = true
	}
}

func (c *claim) compare(d *claim) int {
	return cmp.Or(cmp.Compare(c.Term, d.Term), cmp.Compare(c.Index, d.Index), cmp.Compare(len(c.DirHashes), len(d.DirHashes)))
}

// newest returns the claim of the highest term that ok accepts, or nil.
func (all claims) newest(ok func(*claim) bool) (newest *claim) {
	for _, c := range all.list {
		if ok(c) && (newest == nil || c.compare(newest) > 0) {
			newest = c
		}
	}
	return newest
}

// of returns the newest claim of each timeline that names one of these hashes of directories, the newest first.
func (all claims) of(dirHashes []string) (out []*claim) {
	for _, c := range slices.Backward(slices.SortedStableFunc(slices.Values(all.list), (*claim).compare)) {
		named := slices.ContainsFunc(dirHashes, func(w string) bool { return slices.Contains(c.DirHashes, w) })
		if named && !slices.ContainsFunc(out, func(d *claim) bool { return d.Timeline == c.Timeline }) {
			out = append(out, c)
		}
	}
	return out
}

// timelines returns the sorted names of the timelines that have been claimed.
func (all claims) timelines() (names []string) {
	for _, c := range all.list {
		names = append(names, c.Timeline)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// rivalsOf returns the sorted rivals of a timeline that have not been retired.
func (all claims) rivalsOf(timeline string) (names []string) {
	for p := range all.rivals {
		if i := slices.Index(p[:], timeline); i >= 0 && !all.retired[p[1-i]] {
			names = append(names, p[1-i])
		}
	}
	slices.Sort(names)
	return names
}

// ancestry returns the origin of a timeline, that of the origin, and so on.
func (all claims) ancestry(timeline string) (out []origin) {
	for o := all.originOf(timeline); o.Timeline != "" && len(out) < len(all.list); o = all.originOf(o.Timeline) {
		out = append(out, o)
	}
	return out
}

// descends reports whether a timeline comes from another one, directly or not.
func (all claims) descends(timeline, from string) bool {
	return slices.ContainsFunc(all.ancestry(timeline), func(o origin) bool { return o.Timeline == from })
}

// contents returns the contents of a timeline before any object has been added.
func (all claims) contents(timeline string) *contents {
	t := &contents{name: timeline, checksums: map[string]*object{}, unusable: map[*object]bool{}, taken: map[uint64]bool{}}
	for _, c := range all.list {
		if c.Origin.Timeline == timeline {
			for _, seal := range c.Took {
				t.taken[seal] = true
			}
		}
	}
	return t
}

// originOf returns the origin of a timeline, which is zero if it has none.
func (all claims) originOf(timeline string) origin {
	if c := all.newest(func(c *claim) bool { return c.Timeline == timeline }); c != nil {
		return c.Origin
	}
	return origin{}
}

// retentionOf returns the retention that was last recorded for a timeline, or zero.
func (all claims) retentionOf(timeline string) time.Duration {
	if c := all.newest(func(c *claim) bool { return c.Timeline == timeline && c.Retention != 0 }); c != nil {
		return c.Retention
	}
	return 0
}

// names reports whether the claim has all of these hashes of directories.
func (c *claim) names(dirHashes []string) bool {
	return !slices.ContainsFunc(dirHashes, func(w string) bool { return !slices.Contains(c.DirHashes, w) })
}
