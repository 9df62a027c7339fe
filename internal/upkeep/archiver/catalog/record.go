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
	// MetadataDir is the directory in the bucket that holds the timelines' owner records and
	// markers.
	MetadataDir         = "timelines/"
	MaxOwnerRecordBytes = 1 << 20
	// These are the values of OwnerRecord.Version. Each names a layout of the archive that a reader
	// must support: uncompressed objects, compressed objects, and timelines whose chunks directly
	// follow those of their parent.
	PlainLayout, CompressedLayout, BranchPointLayout = 1, 2, 3
)

// OwnerRecord is the JSON object that a leader stores in the archive to declare that a timeline
// belongs to its cluster.
type OwnerRecord struct {
	Version  int    `json:"version"`
	Timeline string `json:"timeline"`
	Term     uint64 `json:"term"`
	// IdentityHashes identify the cluster. They are hashes of the IDs of the members' data
	// directories, and of the cluster's history ID. Each of those IDs is random, whereas a cluster
	// that is bootstrapped again gets the same cluster ID as before. A directory that has data
	// belongs to one cluster for life.
	IdentityHashes []string `json:"witnesses"`
	Origin         Origin   `json:"origin,omitzero"`
	// Split is true if the cluster has left its previous timeline (Origin.Timeline) because a copy
	// of the cluster writes there too. DisownedFingerprints then identifies the objects in the
	// previous timeline that came from this cluster's log and not from the copy's, so that restores
	// of that timeline ignore them.
	Split                bool     `json:"split,omitzero"`
	DisownedFingerprints []uint64 `json:"took,omitempty"`
	// Retention is how long the leader is configured to keep old backups. It is negative if
	// everything is kept, and zero if it was not recorded.
	Retention time.Duration `json:"retentionNanoseconds,omitzero"`
	// Index and Fingerprint identify the newest log entry that the leader had applied when it
	// stored the record. They may be zero.
	Index       uint64 `json:"index,omitzero"`
	Fingerprint uint64 `json:"seal,omitzero,string"`
	// RevisionBound is the cluster's revision when it stored the record, so that a later restore
	// can begin above it even if the timeline has no data. It may be zero.
	RevisionBound datadir.Reach `json:"reach,omitzero"`
	// ClusterID and FirstRevision describe a restored cluster. A restore usually reads them from a
	// base backup, but a timeline whose chunks directly follow its parent's may have none.
	ClusterID     []byte      `json:"cluster,omitempty"`
	FirstRevision kv.Revision `json:"first,omitzero"`

	Name string `json:"-"`
}

// Origin is the timeline, and the point in it, from which a cluster was restored.
type Origin struct {
	Timeline string `json:"timeline"`
	archive.Point
	// FollowedTimeline is set if the restore was asked for the newest continuation of a certain
	// timeline, and names that timeline. The name stays here after retention has deleted that
	// timeline.
	FollowedTimeline string      `json:"line,omitempty"`
	BranchPoint      BranchPoint `json:"joint,omitzero"`
	// AutoRestored is true if the cluster restored itself (archive.Config.RestoreEmpty). Releases
	// before v0.4.0 do not record that.
	AutoRestored bool `json:"self,omitzero"`
}

// BranchPoint is the last log entry that a restore has applied. The chunks of the restored cluster
// follow that entry, so they can be replayed without a base backup of their own. It is zero for
// data below format 4, and for a timeline that was split off rather than restored
// (OwnerRecord.Split).
type BranchPoint struct {
	Index       uint64 `json:"index"`
	Fingerprint uint64 `json:"seal,string"`
	// PartlyApplied is true if the restore stopped inside the entry, at Origin.Revision. One entry
	// can hold many revisions.
	PartlyApplied bool `json:"cut,omitzero"`
}

// HasBranchPoint reports whether the restored timeline's chunks directly follow a log entry of its
// parent.
func (o Origin) HasBranchPoint() bool { return o.BranchPoint.Index != 0 }

// MaxBaseIndex returns the highest log index that a base backup may have if a replay from it is to
// end at the branch point.
func (j BranchPoint) MaxBaseIndex() uint64 {
	if j.PartlyApplied {
		return j.Index - 1
	}
	return j.Index
}

// ShortHash returns 16 hexadecimal digits of the SHA-256 of its arguments, for use in names.
func ShortHash(parts ...any) string {
	sum := sha256.Sum256(fmt.Appendln(nil, parts...))
	return hex.EncodeToString(sum[:8])
}

// IdentityHash returns the hash by which an owner record refers to the ID of a data directory, or
// to a history ID.
func IdentityHash(id [16]byte) string { return ShortHash("witness", id) } // "witness" is part of the stored format

// Encode returns the record as JSON. It also sets c.Name to the object's name, which ends with a
// hash of that JSON.
func (c *OwnerRecord) Encode() ([]byte, error) {
	c.Version = max(c.Version, PlainLayout)
	if c.Origin.HasBranchPoint() {
		c.Version = max(c.Version, BranchPointLayout)
	}
	content, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	c.Name = c.NameFor(content)
	return content, nil
}

// NameFor returns the name of the object that stores the record with this encoded content.
func (c *OwnerRecord) NameFor(content []byte) string {
	return fmt.Sprintf("%s%s_%d_%s.json", MetadataDir, c.Timeline, c.Term, ShortHash(string(content)))
}

// compare orders owner records from the oldest to the newest.
func (c *OwnerRecord) compare(d *OwnerRecord) int {
	return cmp.Or(cmp.Compare(c.Term, d.Term), cmp.Compare(c.Index, d.Index), cmp.Compare(len(c.IdentityHashes), len(d.IdentityHashes)))
}

// HasIdentities reports whether the record lists all of these identity hashes.
func (c *OwnerRecord) HasIdentities(identities []string) bool {
	return !slices.ContainsFunc(identities, func(w string) bool { return !slices.Contains(c.IdentityHashes, w) })
}
