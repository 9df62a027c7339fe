package timeline

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/kv"
)

const (
	claimsDir     = "timelines/"
	claimVersion  = 1
	maxClaimBytes = 1 << 20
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
	// Retention is the leader's setting. It is negative if everything is kept, and zero if it is not recorded.
	Retention time.Duration `json:"retentionNanoseconds,omitzero"`

	name string
}

// origin is the point of an archive from which a cluster was restored.
type origin struct {
	Timeline string `json:"timeline"`
	archive.Point
}

// digest returns a short name that is as random as its parts.
func digest(parts ...any) string {
	sum := sha256.Sum256(fmt.Appendln(nil, parts...))
	return hex.EncodeToString(sum[:8])
}

// put stores the claim. Its name ends with a digest of its content.
func (c *claim) put(ctx context.Context, b *bucket) error {
	c.Version = claimVersion
	content, err := json.Marshal(c)
	if err != nil {
		return err
	}
	return b.putBytes(ctx, c.nameFor(content), content)
}

func (c *claim) nameFor(content []byte) string {
	return fmt.Sprintf("%s%s_%d_%s.json", claimsDir, c.Timeline, c.Term, digest(string(content)))
}

// claims contains the claims of an archive.
type claims struct {
	list    []*claim
	damaged []string // names
}

// readClaims reads all claims. If the whole bucket is missing, the error matches fs.ErrNotExist.
func readClaims(ctx context.Context, b *bucket) (all claims, err error) {
	var names []string
	err = b.list(ctx, claimsDir, "", func(o archive.Object) error {
		if strings.HasSuffix(o.Name, ".json") {
			names = append(names, o.Name)
		}
		return nil
	})
	if err != nil {
		return all, err
	}
	for _, name := range names {
		d := b.get(ctx, name)
		content, err := io.ReadAll(io.LimitReader(d, maxClaimBytes))
		d.close()
		c := &claim{name: name}
		switch {
		case errors.Is(err, fs.ErrNotExist): // deleted in the meantime
		case err != nil:
			return all, err
		case json.Unmarshal(content, c) != nil || c.nameFor(content) != name:
			all.damaged = append(all.damaged, name)
		case c.Version > claimVersion:
			return all, fmt.Errorf("%w: %s has version %d, but this release supports %d", kv.ErrFormatTooNew, name, c.Version, claimVersion)
		default:
			all.list = append(all.list, c)
		}
	}
	return all, nil
}

// newest returns the claim of the highest term that ok accepts, or nil.
func (all claims) newest(ok func(*claim) bool) (newest *claim) {
	for _, c := range all.list {
		if ok(c) && (newest == nil || c.Term > newest.Term || c.Term == newest.Term && len(c.DirHashes) > len(newest.DirHashes)) {
			newest = c
		}
	}
	return newest
}

// of returns the claim that decides the timeline of a cluster with these hashes of directories, or nil.
func (all claims) of(dirHashes []string) *claim {
	return all.newest(func(c *claim) bool {
		return slices.ContainsFunc(dirHashes, func(w string) bool { return slices.Contains(c.DirHashes, w) })
	})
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
