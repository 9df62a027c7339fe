package index

import (
	"encoding/binary"
	"hash/maphash"
	"runtime"

	"github.com/replkv/replkv/store/internal/row"
)

// memory caches the newest version of each recently used key, and most of the values. A key moves
// to young when it is used. When young is full, it becomes old, and the previous old is dropped.
//
// Each key is a record within a block of bytes rather than an object of its own, because with
// millions of objects the garbage collector would take up much of the CPU time. The blocks are
// outside the Go heap, because the collector lets more garbage accumulate when the heap is larger.
type memory struct {
	young, old generation
	limit      int // bytes per generation
	rotations  int
	overflowed bool     // young has been full, so the keys in use may not fit
	changed    []place  // records in young whose rows have not been written yet
	free       [][]byte // blocks from previous generations, for reuse
	allocated  blocks
	seed       maphash.Seed
	encoded    []byte // buffer for put
}

// blocks contains all blocks outside the Go heap, by the address of their first byte.
type blocks map[*byte][]byte

func (b blocks) free() {
	for _, block := range b {
		free(block)
	}
}

// take removes some blocks, except for those on the Go heap. The caller must free them.
func (b blocks) take(some [][]byte) blocks {
	out := blocks{}
	for _, block := range some {
		if b[&block[0]] != nil {
			delete(b, &block[0])
			out[&block[0]] = block
		}
	}
	return out
}

type generation struct {
	places map[uint64]place // by hash of the key; in case of a collision, the next free number is used
	blocks [][]byte
	open   int // 1 + position of the block that records are added to; 0 if there is none
	used   int // bytes used in that block
	bytes  int
	alone  int // only for old: number of its keys that are not in young

	number uint32 // one higher than that of the generation before
	ranges rangeSet
}

type place struct{ block, offset uint32 }

// record is a key with its newest version:
//
//	mod                                           8 bytes
//	length of the key                             4 bytes
//	length of the version | space for it           2 bytes each
//	length of the value | space for it             4 bytes each
//	flags                                         1 byte
//	key | version, see row.Version.Append | value
type record []byte

const (
	recordHead = 8 + 4 + 2*2 + 2*4 + 1

	recordChanged  = 1 << 0 // its row has not been written yet
	recordValued   = 1 << 1 // it contains the value
	recordReplaced = 1 << 2 // its key has a newer record

	// versionSpace is the minimum space reserved for a version. It is enough for a few hundred changes
	// to a key. After that, the key needs a new record.
	versionSpace = 56

	// blockBytes is the unit of allocation. A larger cache has more blocks, and a small one has smaller blocks.
	blockBytes = 1 << 20
	// placeBytes is the approximate size of an entry in generation.places.
	placeBytes = 28
	// maxShared is the size of the largest record that shares its block with others.
	maxShared = blockBytes / 4
)

func newMemory(limit int) memory {
	return memory{young: generation{places: map[uint64]place{}}, limit: limit, allocated: blocks{}, seed: maphash.MakeSeed()}
}

func (m *memory) full() bool { return m.young.bytes >= m.limit }

// hasSpace reports whether there is plenty of space: nothing has been dropped recently, or young is
// less than half full.
func (m *memory) hasSpace() bool {
	return m.old.places == nil && !m.full() || m.young.bytes < m.limit/2
}

// keeps reports whether a value is small enough to be cached.
func (m *memory) keeps(value []byte) bool { return len(value) <= max(4<<10, m.limit/8) }

// spot describes where memory stores a key, or would store it.
type spot struct {
	record record // nil if memory does not contain the key
	place  place  // of the record
	old    bool   // whether the record is in old
	number uint64 // the key's number in young.places
}

func (m *memory) spot(key []byte) (s spot) {
	hash := maphash.Bytes(m.seed, key)
	if s.number, s.place, s.record = m.young.find(hash, key); s.record == nil {
		_, s.place, s.record = m.old.find(hash, key)
		s.old = s.record != nil
	}
	return s
}

// find returns the record of key, or nil if there is none.
func (m *memory) find(key []byte) record { return m.spot(key).record }

// PreloadKeys is how many keys are preloaded at a time. With hundreds, the processor has forgotten
// the first ones by the time they are used.
const PreloadKeys = 32

// preload loads the records of n keys into the processor's cache. A single lookup waits for main
// memory several times. Here, these waits overlap, because the steps of each loop are independent.
func (m *memory) preload(n int, hash func(i int) uint64) {
	var hashes [PreloadKeys]uint64
	for i := range n {
		hashes[i] = hash(i)
	}
	places := make([]place, 0, PreloadKeys)
	for _, h := range hashes[:n] {
		if p, ok := m.young.places[h]; ok {
			places = append(places, p)
		}
	}
	sum := byte(0)
	for _, p := range places {
		r := m.young.record(p)
		sum += r[0] + r[64] // the head, the key and the version are in two lines of the cache
	}
	runtime.KeepAlive(sum) // otherwise, the compiler would remove the loop
}

// change records a change. It caches the value if that is in demand, or if there is
// plenty of space. While the index is loaded, nothing can be dropped.
func (m *memory) change(c *row.Change) {
	key := []byte(c.Key)
	s := m.spot(key)
	var value []byte
	if c.Live() && m.keeps(c.Value) && (m.hasSpace() || (m.young.bytes < m.limit*5/4 && m.inDemand(c, s.record))) {
		value = c.Value
		if value == nil {
			value = []byte{}
		}
	}
	p, r := m.put(s, key, &c.Version, value)
	if c.First() || !c.Live() {
		m.reorder(&m.young.ranges, c, p)
		m.reorder(&m.old.ranges, c, p)
	}
	if r.flags()&recordChanged == 0 {
		r.setFlags(r.flags() | recordChanged)
		m.changed = append(m.changed, p)
	}
}

// inDemand reports whether a change replaces a cached value, or creates a key in a cached range.
func (m *memory) inDemand(c *row.Change, before record) bool {
	return before.value() != nil || (c.First() && m.inRange(c.Key))
}

// put writes a version and its value into key's record in young. If value is nil, only the version
// is cached.
func (m *memory) put(s spot, key []byte, v *row.Version, value []byte) (place, record) {
	before := s.record
	if s.old {
		m.old.alone--
		before = nil
	}
	m.encoded = v.Append(m.encoded[:0])
	if before != nil && before.fits(m.encoded, value) {
		before.write(v.Mod, m.encoded, value)
		return s.place, before
	}
	p, r := m.add(s.number, key, len(m.encoded), len(value))
	r.write(v.Mod, m.encoded, value)
	if before != nil && before.flags()&recordChanged != 0 {
		r.setFlags(r.flags() | recordChanged)
		m.changed = append(m.changed, p)
	}
	if s.record != nil {
		s.record.setFlags(recordReplaced)
	}
	return p, r
}

// add creates a record in young.
func (m *memory) add(hash uint64, key []byte, version, value int) (place, record) {
	g := &m.young
	version = max(version, versionSpace)
	n := recordHead + len(key) + version + value
	p := m.reserve(n)
	g.bytes += n + placeBytes
	g.places[hash] = p
	r := g.record(p)
	clear(r[:recordHead])
	binary.LittleEndian.PutUint32(r[8:], uint32(len(key)))
	binary.LittleEndian.PutUint16(r[14:], uint16(version))
	binary.LittleEndian.PutUint32(r[20:], uint32(value))
	copy(r[recordHead:], key)
	return p, r
}

// reserve returns a place for n bytes in young.
func (m *memory) reserve(n int) place {
	g := &m.young
	if n > maxShared {
		g.blocks = append(g.blocks, m.ownBlock(n))
		return place{block: uint32(len(g.blocks) - 1)}
	}
	if g.open == 0 || g.used+n > len(g.blocks[g.open-1]) {
		if g.open > 0 {
			g.bytes += len(g.blocks[g.open-1]) - g.used
		}
		g.blocks = append(g.blocks, m.block(n))
		g.open, g.used = len(g.blocks), 0
	}
	g.used += n
	return place{uint32(g.open - 1), uint32(g.used - n)}
}

// ownBlock returns a block of n bytes for a single record. It takes the place of free blocks.
func (m *memory) ownBlock(n int) []byte {
	for freed := 0; freed < n && len(m.free) > 0; m.free = m.free[:len(m.free)-1] {
		last := m.free[len(m.free)-1:]
		if len(last[0]) == n {
			m.free = m.free[:len(m.free)-1]
			return last[0]
		}
		freed += len(last[0])
		m.allocated.take(last).free()
		last[0] = nil
	}
	return m.allocate(n)
}

// allocate returns a new block, if possible outside the Go heap.
func (m *memory) allocate(n int) []byte {
	b, err := allocate(n)
	if err != nil {
		return make([]byte, n)
	}
	m.allocated[&b[0]] = b
	return b
}

// block returns a block that has space for n bytes.
func (m *memory) block(n int) []byte {
	if last := len(m.free) - 1; last >= 0 && len(m.free[last]) >= n {
		b := m.free[last]
		m.free = m.free[:last]
		return b
	}
	if m.limit >= 8*maxShared {
		return m.allocate(min(m.limit/8/maxShared*maxShared, blockBytes))
	}
	return make([]byte, max(n, min(m.limit/8, blockBytes)))
}

// tidy makes room if the memory is full or young has more than maxKeys keys, by dropping keys that have not been used
// recently. It also drops old if young contains nearly all of its keys. No record may be marked as changed when tidy
// is called. The caller must free the returned blocks, preferably without holding a lock, because
// this takes 50 ms for a gigabyte.
func (m *memory) tidy(maxKeys int) (unused blocks) {
	switch {
	case m.full() || len(m.young.places) > maxKeys:
		unused = m.allocated.take(m.free) // blocks that young did not need
		m.free, m.overflowed = m.old.blocks, m.overflowed || m.full()
		m.old, m.young = m.young, generation{places: map[uint64]place{}, number: m.young.number + 1}
		m.old.alone = len(m.old.places)
	case 8*m.old.alone < len(m.old.places):
		unused = m.allocated.take(append(m.old.blocks, m.free...))
		m.old, m.free = generation{}, nil
	default:
		return nil
	}
	m.rotations++
	return unused
}

// find returns the number that a key has in places, or the one that it would be assigned. If the
// key has a record, find also returns the record and its place.
func (g *generation) find(hash uint64, key []byte) (uint64, place, record) {
	for ; ; hash++ {
		p, ok := g.places[hash]
		if !ok {
			return hash, p, nil
		}
		if r := g.record(p); string(r.key()) == string(key) {
			return hash, p, r
		}
	}
}

func (g *generation) record(p place) record { return g.blocks[p.block][p.offset:] }

func (r record) mod() uint64     { return binary.LittleEndian.Uint64(r) }
func (r record) size(at int) int { return int(binary.LittleEndian.Uint16(r[at:])) }
func (r record) long(at int) int { return int(binary.LittleEndian.Uint32(r[at:])) }
func (r record) flags() byte     { return r[24] }
func (r record) setFlags(f byte) { r[24] = f }
func (r record) key() []byte     { return r[recordHead:][:r.long(8)] }
func (r record) encoded() []byte { return r[recordHead+len(r.key()):][:r.size(12)] }

// value returns the cached value, or nil if r is nil or does not contain one.
func (r record) value() []byte {
	if r == nil || r.flags()&recordValued == 0 {
		return nil
	}
	return r[recordHead+len(r.key())+r.size(14):][:r.long(16)]
}

// head returns the version without its marks.
func (r record) head() row.Version {
	b := row.Reader{Rest: r.encoded()}
	return b.Head(r.mod())
}

func (r record) version() (row.Version, error) {
	v, _, err := row.DecodeVersion(r.encoded(), r.mod())
	return v, err
}

func (r record) fits(version, value []byte) bool {
	return len(version) <= r.size(14) && len(value) <= r.long(20)
}

// write replaces the version and the value, both of which must fit into the record.
func (r record) write(mod uint64, version, value []byte) {
	binary.LittleEndian.PutUint64(r, mod)
	binary.LittleEndian.PutUint16(r[12:], uint16(len(version)))
	copy(r.encoded(), version)
	binary.LittleEndian.PutUint32(r[16:], uint32(len(value)))
	r.setFlags(r.flags() &^ recordValued)
	if value != nil {
		r.setFlags(r.flags() | recordValued)
		copy(r.value(), value)
	}
}
