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
	// BasesDir and ChunksDir follow a timeline's name in the names of its base backups and its log
	// chunks.
	BasesDir, ChunksDir = "/base/", "/log/"
	encryptedSuffix     = ".enc"
	// ChecksumSuffix ends the name of a base backup's checksum object, which is written once the
	// backup has been read back and verified.
	ChecksumSuffix = ".sha256"
	// SuspectSuffix ends the name of a marker which says that base backups may contain a wrong
	// value. The rest of the name is the highest log index that it applies to.
	SuspectSuffix = ".doubt"
)

// ObjectKind tells base backups from log chunks. It is the suffix of the object's name.
type ObjectKind string

const (
	Base  ObjectKind = "base"  // a full backup of the state
	Chunk ObjectKind = "chunk" // consecutive raft log entries
	// VirtualBase is never stored. In a plan, it takes the place of a base backup where the state
	// comes from replaying the parent timeline up to the branch point.
	VirtualBase ObjectKind = "inherited"
)

// Object describes a base backup or a log chunk in the archive. The object's name encodes all
// fields above Name, so a bucket listing is enough to plan a restore.
type Object struct {
	Timeline string
	Kind     ObjectKind
	Key      EncryptionKeyID
	// FirstIndex and Index are the log indexes of the oldest and the newest entry. They are equal
	// for a base backup.
	FirstIndex, Index uint64
	// Revision, Format and Chain describe the state after the newest entry. Chain is a prefix of
	// the state's running hash of all applied changes. Fingerprint is the hash of the newest entry.
	Revision           kv.Revision
	Format             kv.Format
	Chain, Fingerprint uint64
	// At is the timestamp of the newest entry. Earliest and Latest are the lowest and the highest
	// timestamp of all entries, and MaxClockStepBack is the largest decrease from one entry's
	// timestamp to the next.
	At, Earliest, Latest UnixNanos
	MaxClockStepBack     time.Duration
	Nonce                uint32 // differs between uploads, because encryption never gives the same bytes twice

	Name     string
	Size     int64
	Modified time.Time
}

// EncryptionKeyID is a short hash that identifies the keys with which an object is encrypted.
type EncryptionKeyID uint32

const Unencrypted EncryptionKeyID = 0

func KeyIDOf(c archive.Cipher) EncryptionKeyID {
	if c == nil {
		return Unencrypted
	}
	sum := sha256.Sum256([]byte(c.KeyID()))
	return EncryptionKeyID(binary.BigEndian.Uint32(sum[:]) | 1)
}

// UnixNanos is the timestamp of a log entry: the time at which the leader appended it, in
// nanoseconds since 1970.
type UnixNanos int64

// TimeOf returns the timestamp of a log entry. It is 0 for the first entry of a cluster, which has
// none.
func TimeOf(l *raft.Log) UnixNanos { return Nanos(l.AppendedAt) }

// Nanos converts t, and clamps it to the years 1970 to 2200 so that differences cannot overflow.
func Nanos(t time.Time) UnixNanos {
	return UnixNanos(min(max(t.Sub(time.Unix(0, 0)), 0), 230*365*24*time.Hour))
}

func (n UnixNanos) Time() time.Time { return time.Unix(0, int64(n)).UTC() }

// Fingerprint returns a hash that identifies a log entry across clusters. The logs of different
// clusters may have entries with the same index and term, but not with the same data in the same
// nanosecond.
func Fingerprint(l *raft.Log) uint64 {
	h := sha256.New()
	fmt.Fprintln(h, l.Index, l.Term, int64(TimeOf(l)))
	h.Write(l.Data)
	return binary.BigEndian.Uint64(h.Sum(nil))
}

// ChainPrefix returns the first 8 bytes of a state's running hash, which is the part that object
// names record.
func ChainPrefix(sum []byte) uint64 { return binary.BigEndian.Uint64(sum) }

// NewObject describes a base backup or a chunk that ends with the log entry last. st is the state
// after that entry.
func NewObject(timeline string, k ObjectKind, key EncryptionKeyID, st store.State, last *raft.Log) *Object {
	var nonce [4]byte
	rand.Read(nonce[:])
	at := TimeOf(last)
	return &Object{Timeline: timeline, Kind: k, Key: key, FirstIndex: st.Index, Index: st.Index, Revision: st.Revision, Format: st.Format(),
		Chain: ChainPrefix(st.Chain[:]), Fingerprint: Fingerprint(last), At: at, Earliest: at, Latest: at, Nonce: binary.BigEndian.Uint32(nonce[:])}
}

// MatchesState reports whether st has the index, the revision and the running hash that the name of
// o records for its end.
func (o *Object) MatchesState(st store.State) bool {
	return st.Index == o.Index && st.Revision == o.Revision && ChainPrefix(st.Chain[:]) == o.Chain
}

func (o *Object) Point() archive.Point {
	if o == nil {
		return archive.Point{}
	}
	return archive.Point{Revision: o.Revision, Time: o.At.Time()}
}

// ChunkNamePrefix returns a name that sorts just before those of the chunks that end at index. Each
// directory gets the chunks of 10,000 entries.
func ChunkNamePrefix(timeline string, index uint64) string {
	return fmt.Sprintf("%s%s%016d/%020d", timeline, ChunksDir, index/10_000, index)
}

// SuspectMarkerName returns the name of the marker which says that the base backups up to index may
// contain a wrong value.
func SuspectMarkerName(timeline string, index uint64) string {
	return fmt.Sprintf("%s%s%020d%s", timeline, BasesDir, index, SuspectSuffix)
}

func (o *Object) MakeName() string {
	name := ChunkNamePrefix(o.Timeline, o.Index)
	if o.Kind == Base {
		name = fmt.Sprintf("%s%s%020d", o.Timeline, BasesDir, o.Index)
	}
	name += fmt.Sprintf("_%d_%d_%d_%d_%d_%d_%d_%016x_%016x_%08x_%08x.%s", o.FirstIndex, o.Revision, o.Format,
		o.At, o.At-o.Earliest, o.Latest-o.At, o.MaxClockStepBack, o.Chain, o.Fingerprint, o.Key, o.Nonce, o.Kind)
	if o.Key != Unencrypted {
		name += encryptedSuffix
	}
	return name
}

var nameSeparators = strings.NewReplacer("_", " ", ".", " ")

// ParseObject decodes the name of a listed object. It returns nil if the name is not that of a base
// backup or a chunk.
func ParseObject(listed archive.Object) *Object {
	o := &Object{Name: listed.Name, Size: listed.Size, Modified: listed.Modified}
	o.Timeline, _, _ = strings.Cut(o.Name, "/")
	fields := strings.TrimSuffix(o.Name[strings.LastIndex(o.Name, "/")+1:], encryptedSuffix)
	var before, after UnixNanos
	_, err := fmt.Sscanf(nameSeparators.Replace(fields), "%d %d %d %d %d %d %d %d %x %x %x %x %s",
		&o.Index, &o.FirstIndex, &o.Revision, &o.Format, &o.At, &before, &after, &o.MaxClockStepBack, &o.Chain, &o.Fingerprint, &o.Key, &o.Nonce, &o.Kind)
	o.Earliest, o.Latest = o.At-before, o.At+after
	if err != nil || (o.Kind != Base && o.Kind != Chunk) || o.FirstIndex == 0 || o.FirstIndex > o.Index || o.MakeName() != o.Name {
		return nil
	}
	return o
}
