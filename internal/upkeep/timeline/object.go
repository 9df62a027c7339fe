// Package timeline writes, lists and replays archives. docs/internals/archive.md describes the design and
// the format.
package timeline

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/replkv/replkv/archive"
	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store"
)

const (
	basesDir, chunksDir = "/base/", "/log/"
	encryptedSuffix     = ".enc"
	// checksumSuffix ends the name of the object that is written once a base has been read back.
	checksumSuffix = ".sha256"
	// doubtSuffix ends the name of a mark among the bases. The rest is the index up to which bases may be wrong.
	doubtSuffix = ".doubt"
)

// kind is the suffix of an object's name.
type kind string

const (
	base  kind = "base"  // a backup stream
	chunk kind = "chunk" // consecutive log entries
	// A timeline with a joint begins with an object of this kind, which stands for its origin and is never stored.
	inherited kind = "inherited"
)

// object is a base or a chunk. Its name contains all fields above name, so that a listing is enough to
// plan a restore.
type object struct {
	timeline string
	kind     kind
	key      keyID
	// first and index are the oldest and the newest entry. They are equal for a base.
	first, index uint64
	// revision, format and chain describe the state after the newest entry, and seal identifies that entry.
	revision    kv.Revision
	format      kv.Format
	chain, seal uint64
	// at is the time of the newest entry. earliest and latest are the extremes of all entries, and back is
	// the largest step backwards to any of them.
	at, earliest, latest unixNanos
	back                 time.Duration
	nonce                uint32 // differs between uploads, because encryption never gives the same bytes twice

	name     string
	size     int64
	modified time.Time
}

// keyID identifies the keys for which an object is encrypted.
type keyID uint32

const noKey keyID = 0

func keyOf(c archive.Cipher) keyID {
	if c == nil {
		return noKey
	}
	sum := sha256.Sum256([]byte(c.KeyID()))
	return keyID(binary.BigEndian.Uint32(sum[:]) | 1)
}

// unixNanos is the time at which a leader has appended an entry.
type unixNanos int64

// timeOf returns 0 for the first entry of a cluster, which has no time.
func timeOf(l *raft.Log) unixNanos { return nanos(l.AppendedAt) }

// nanos limits t to the years 1970 to 2200, so that differences cannot overflow.
func nanos(t time.Time) unixNanos {
	return unixNanos(min(max(t.Sub(time.Unix(0, 0)), 0), 230*365*24*time.Hour))
}

func (n unixNanos) time() time.Time { return time.Unix(0, int64(n)).UTC() }

// sealOf identifies an entry. Logs of different clusters may have the same index and term, but they do not
// have the same data in the same nanosecond.
func sealOf(l *raft.Log) uint64 {
	h := sha256.New()
	fmt.Fprintln(h, l.Index, l.Term, int64(timeOf(l)))
	h.Write(l.Data)
	return binary.BigEndian.Uint64(h.Sum(nil))
}

func chainOf(sum []byte) uint64 { return binary.BigEndian.Uint64(sum) }

// newObject returns an object that ends with the entry last, after which the state was st.
func newObject(timeline string, k kind, key keyID, st store.State, last *raft.Log) *object {
	var nonce [4]byte
	rand.Read(nonce[:])
	at := timeOf(last)
	return &object{timeline: timeline, kind: k, key: key, first: st.Index, index: st.Index, revision: st.Revision, format: st.Format(),
		chain: chainOf(st.Chain[:]), seal: sealOf(last), at: at, earliest: at, latest: at, nonce: binary.BigEndian.Uint32(nonce[:])}
}

// ends reports whether st is the state at the end of o.
func (o *object) ends(st store.State) bool {
	return st.Index == o.index && st.Revision == o.revision && chainOf(st.Chain[:]) == o.chain
}

func (o *object) point() archive.Point {
	if o == nil {
		return archive.Point{}
	}
	return archive.Point{Revision: o.revision, Time: o.at.time()}
}

// chunksFrom returns a name that sorts just before those of the chunks that end at index. Each directory
// gets the chunks of 10,000 entries.
func chunksFrom(timeline string, index uint64) string {
	return fmt.Sprintf("%s%s%016d/%020d", timeline, chunksDir, index/10_000, index)
}

func doubtName(timeline string, index uint64) string {
	return fmt.Sprintf("%s%s%020d%s", timeline, basesDir, index, doubtSuffix)
}

func (o *object) makeName() string {
	name := chunksFrom(o.timeline, o.index)
	if o.kind == base {
		name = fmt.Sprintf("%s%s%020d", o.timeline, basesDir, o.index)
	}
	name += fmt.Sprintf("_%d_%d_%d_%d_%d_%d_%d_%016x_%016x_%08x_%08x.%s", o.first, o.revision, o.format,
		o.at, o.at-o.earliest, o.latest-o.at, o.back, o.chain, o.seal, o.key, o.nonce, o.kind)
	if o.key != noKey {
		name += encryptedSuffix
	}
	return name
}

var separators = strings.NewReplacer("_", " ", ".", " ")

// parseObject returns nil if the name is not that of a base or a chunk.
func parseObject(listed archive.Object) *object {
	o := &object{name: listed.Name, size: listed.Size, modified: listed.Modified}
	o.timeline, _, _ = strings.Cut(o.name, "/")
	fields := strings.TrimSuffix(o.name[strings.LastIndex(o.name, "/")+1:], encryptedSuffix)
	var before, after unixNanos
	_, err := fmt.Sscanf(separators.Replace(fields), "%d %d %d %d %d %d %d %d %x %x %x %x %s",
		&o.index, &o.first, &o.revision, &o.format, &o.at, &before, &after, &o.back, &o.chain, &o.seal, &o.key, &o.nonce, &o.kind)
	o.earliest, o.latest = o.at-before, o.at+after
	if err != nil || o.kind != base && o.kind != chunk || o.first == 0 || o.first > o.index || o.makeName() != o.name {
		return nil
	}
	return o
}
