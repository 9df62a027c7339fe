package catalog

import (
	"cmp"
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
	ClaimsDir     = "timelines/"
	MaxClaimBytes = 1 << 20
	// These are the versions of claims.
	PlainLayout, CompressedLayout, JointLayout = 1, 2, 3
)

// Claim is a leader's statement that a timeline belongs to its cluster.
type Claim struct {
	Version  int    `json:"version"`
	Timeline string `json:"timeline"`
	Term     uint64 `json:"term"`
	// Witnesses are hashes of the members' directories and of the lineage. Each of those is random and belongs to one
	// cluster for life, whereas a cluster that is founded again has the same ID as before.
	Witnesses []string `json:"witnesses"`
	Origin    Origin   `json:"origin,omitzero"`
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

	Name string `json:"-"`
}

// Origin is the point of an archive from which a cluster was restored.
type Origin struct {
	Timeline string `json:"timeline"`
	archive.Point
	// Line is the timeline whose continuations the restore was told to follow, if any. It outlasts that timeline.
	Line  string `json:"line,omitempty"`
	Joint Joint  `json:"joint,omitzero"`
	// Self is true if the cluster has restored itself, with RestoreEmpty. Releases before v0.4.0 do not record that.
	Self bool `json:"self,omitzero"`
}

// Joint is the last entry that a restore has applied. The chunks of the restored cluster follow it, so they need no base of
// their own. It is zero below format 4, and for a split.
type Joint struct {
	Index uint64 `json:"index"`
	Seal  uint64 `json:"seal,string"`
	// Cut is true if the entry was applied only up to the origin's revision.
	Cut bool `json:"cut,omitzero"`
}

func (o Origin) Joins() bool { return o.Joint.Index != 0 }

// LatestBase returns the highest index of a base from which a restore can get to the joint.
func (j Joint) LatestBase() uint64 {
	if j.Cut {
		return j.Index - 1
	}
	return j.Index
}

// Digest returns a short name that is as random as its parts.
func Digest(parts ...any) string {
	sum := sha256.Sum256(fmt.Appendln(nil, parts...))
	return hex.EncodeToString(sum[:8])
}

func Witness(id [16]byte) string { return Digest("witness", id) } // the word is part of the archive's format

// Encode returns the content of the claim, and sets its name, which ends with a digest of that.
func (c *Claim) Encode() ([]byte, error) {
	if c.Version = max(c.Version, PlainLayout); c.Origin.Joins() {
		c.Version = max(c.Version, JointLayout)
	}
	content, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	c.Name = c.NameFor(content)
	return content, nil
}

func (c *Claim) NameFor(content []byte) string {
	return fmt.Sprintf("%s%s_%d_%s.json", ClaimsDir, c.Timeline, c.Term, Digest(string(content)))
}

// compare orders claims by age.
func (c *Claim) compare(d *Claim) int {
	return cmp.Or(cmp.Compare(c.Term, d.Term), cmp.Compare(c.Index, d.Index), cmp.Compare(len(c.Witnesses), len(d.Witnesses)))
}

// Names reports whether the claim has all of these witnesses.
func (c *Claim) Names(witnesses []string) bool {
	return !slices.ContainsFunc(witnesses, func(w string) bool { return !slices.Contains(c.Witnesses, w) })
}
