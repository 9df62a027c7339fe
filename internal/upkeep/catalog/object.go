package catalog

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
	BasesDir, ChunksDir = "/base/", "/log/"
	encryptedSuffix     = ".enc"
	// ChecksumSuffix ends the name of the object that is written once a base has been read back.
	ChecksumSuffix = ".sha256"
	// DoubtSuffix ends the name of a mark among the bases. The rest is the index up to which bases may be wrong.
	DoubtSuffix = ".doubt"
)

// Kind is the suffix of an object's name.
type Kind string

const (
	Base  Kind = "base"  // a backup stream
	Chunk Kind = "chunk" // consecutive log entries
	// A timeline with a joint begins with an object of this kind, which stands for its origin and is never stored.
	Inherited Kind = "inherited"
)

// Object is a base or a chunk. Its name contains all fields above name, so that a listing is enough to
// plan a restore.
type Object struct {
	Timeline string
	Kind     Kind
	Key      KeyID
	// First and Index are the oldest and the newest entry. They are equal for a base.
	First, Index uint64
	// Revision, format and chain describe the state after the newest entry, and seal identifies that entry.
	Revision    kv.Revision
	Format      kv.Format
	Chain, Seal uint64
	// At is the time of the newest entry. earliest and latest are the extremes of all entries, and back is
	// the largest step backwards to any of them.
	At, Earliest, Latest UnixNanos
	Back                 time.Duration
	Nonce                uint32 // differs between uploads, because encryption never gives the same bytes twice

	Name     string
	Size     int64
	Modified time.Time
}

// KeyID identifies the keys for which an object is encrypted.
type KeyID uint32

const NoKey KeyID = 0

func KeyOf(c archive.Cipher) KeyID {
	if c == nil {
		return NoKey
	}
	sum := sha256.Sum256([]byte(c.KeyID()))
	return KeyID(binary.BigEndian.Uint32(sum[:]) | 1)
}

// UnixNanos is the time at which a leader has appended an entry.
type UnixNanos int64

// TimeOf returns 0 for the first entry of a cluster, which has no time.
func TimeOf(l *raft.Log) UnixNanos { return Nanos(l.AppendedAt) }

// Nanos limits t to the years 1970 to 2200, so that differences cannot overflow.
func Nanos(t time.Time) UnixNanos {
	return UnixNanos(min(max(t.Sub(time.Unix(0, 0)), 0), 230*365*24*time.Hour))
}

func (n UnixNanos) Time() time.Time { return time.Unix(0, int64(n)).UTC() }

// SealOf identifies an entry. Logs of different clusters may have the same index and term, but they do not
// have the same data in the same nanosecond.
func SealOf(l *raft.Log) uint64 {
	h := sha256.New()
	fmt.Fprintln(h, l.Index, l.Term, int64(TimeOf(l)))
	h.Write(l.Data)
	return binary.BigEndian.Uint64(h.Sum(nil))
}

func ChainOf(sum []byte) uint64 { return binary.BigEndian.Uint64(sum) }

// NewObject returns an object that ends with the entry last, after which the state was st.
func NewObject(timeline string, k Kind, key KeyID, st store.State, last *raft.Log) *Object {
	var nonce [4]byte
	rand.Read(nonce[:])
	at := TimeOf(last)
	return &Object{Timeline: timeline, Kind: k, Key: key, First: st.Index, Index: st.Index, Revision: st.Revision, Format: st.Format(),
		Chain: ChainOf(st.Chain[:]), Seal: SealOf(last), At: at, Earliest: at, Latest: at, Nonce: binary.BigEndian.Uint32(nonce[:])}
}

// Ends reports whether st is the state at the end of o.
func (o *Object) Ends(st store.State) bool {
	return st.Index == o.Index && st.Revision == o.Revision && ChainOf(st.Chain[:]) == o.Chain
}

func (o *Object) Point() archive.Point {
	if o == nil {
		return archive.Point{}
	}
	return archive.Point{Revision: o.Revision, Time: o.At.Time()}
}

// ChunksFrom returns a name that sorts just before those of the chunks that end at index. Each directory
// gets the chunks of 10,000 entries.
func ChunksFrom(timeline string, index uint64) string {
	return fmt.Sprintf("%s%s%016d/%020d", timeline, ChunksDir, index/10_000, index)
}

func DoubtName(timeline string, index uint64) string {
	return fmt.Sprintf("%s%s%020d%s", timeline, BasesDir, index, DoubtSuffix)
}

func (o *Object) MakeName() string {
	name := ChunksFrom(o.Timeline, o.Index)
	if o.Kind == Base {
		name = fmt.Sprintf("%s%s%020d", o.Timeline, BasesDir, o.Index)
	}
	name += fmt.Sprintf("_%d_%d_%d_%d_%d_%d_%d_%016x_%016x_%08x_%08x.%s", o.First, o.Revision, o.Format,
		o.At, o.At-o.Earliest, o.Latest-o.At, o.Back, o.Chain, o.Seal, o.Key, o.Nonce, o.Kind)
	if o.Key != NoKey {
		name += encryptedSuffix
	}
	return name
}

var separators = strings.NewReplacer("_", " ", ".", " ")

// ParseObject returns nil if the name is not that of a base or a chunk.
func ParseObject(listed archive.Object) *Object {
	o := &Object{Name: listed.Name, Size: listed.Size, Modified: listed.Modified}
	o.Timeline, _, _ = strings.Cut(o.Name, "/")
	fields := strings.TrimSuffix(o.Name[strings.LastIndex(o.Name, "/")+1:], encryptedSuffix)
	var before, after UnixNanos
	_, err := fmt.Sscanf(separators.Replace(fields), "%d %d %d %d %d %d %d %d %x %x %x %x %s",
		&o.Index, &o.First, &o.Revision, &o.Format, &o.At, &before, &after, &o.Back, &o.Chain, &o.Seal, &o.Key, &o.Nonce, &o.Kind)
	o.Earliest, o.Latest = o.At-before, o.At+after
	if err != nil || o.Kind != Base && o.Kind != Chunk || o.First == 0 || o.First > o.Index || o.MakeName() != o.Name {
		return nil
	}
	return o
}
