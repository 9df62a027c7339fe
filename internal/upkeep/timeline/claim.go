package timeline

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/internal/member/datadir"
	"github.com/replkv/replkv/kv"
)

const (
	claimsDir     = "timelines/"
	maxClaimBytes = 1 << 20
	// These are the versions of claims.
	plainLayout, compressedLayout, jointLayout = 1, 2, 3
)

// claim is a leader's statement that a timeline belongs to its cluster.
type claim struct {
	Version  int    `json:"version"`
	Timeline string `json:"timeline"`
	Term     uint64 `json:"term"`
	// Witnesses are hashes of the members' directories and of the lineage. Each of those is random and belongs to one
	// cluster for life, whereas a cluster that is founded again has the same ID as before.
	Witnesses []string `json:"witnesses"`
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
	// Cluster and First are the cluster's ID and first revision, which a timeline with a joint has no base to tell.
	Cluster []byte      `json:"cluster,omitempty"`
	First   kv.Revision `json:"first,omitzero"`

	name string
}

// origin is the point of an archive from which a cluster was restored.
type origin struct {
	Timeline string `json:"timeline"`
	archive.Point
	// Line is the timeline whose continuations the restore was told to follow, if any. It outlasts that timeline.
	Line  string `json:"line,omitempty"`
	Joint joint  `json:"joint,omitzero"`
}

// joint is the last entry that a restore has applied. The chunks of the restored cluster follow it, so they need no base of
// their own. It is zero below format 4, and for a split.
type joint struct {
	Index uint64 `json:"index"`
	Seal  uint64 `json:"seal,string"`
	// Cut is true if the entry was applied only up to the origin's revision.
	Cut bool `json:"cut,omitzero"`
}

func (o origin) joins() bool { return o.Joint.Index != 0 }

// latestBase returns the highest index of a base from which a restore can get to the joint.
func (j joint) latestBase() uint64 {
	if j.Cut {
		return j.Index - 1
	}
	return j.Index
}

// digest returns a short name that is as random as its parts.
func digest(parts ...any) string {
	sum := sha256.Sum256(fmt.Appendln(nil, parts...))
	return hex.EncodeToString(sum[:8])
}

func witness(id [16]byte) string { return digest("witness", id) } // the word is part of the archive's format

// put stores the claim. Its name ends with a digest of its content.
func (c *claim) put(ctx context.Context, b *bucket) error {
	if c.Version = max(c.Version, plainLayout); c.Origin.joins() {
		c.Version = max(c.Version, jointLayout)
	}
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

// compare orders claims by age.
func (c *claim) compare(d *claim) int {
	return cmp.Or(cmp.Compare(c.Term, d.Term), cmp.Compare(c.Index, d.Index), cmp.Compare(len(c.Witnesses), len(d.Witnesses)))
}

// names reports whether the claim has all of these witnesses.
func (c *claim) names(witnesses []string) bool {
	return !slices.ContainsFunc(witnesses, func(w string) bool { return !slices.Contains(c.Witnesses, w) })
}
