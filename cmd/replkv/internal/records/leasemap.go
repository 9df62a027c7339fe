package records

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"os"

	"github.com/replkv/replkv/kv"
)

// leaseNote is what a leaseMap remembers about a lease.
type leaseNote [3]int64

// leaseMap remembers more leases than fit into memory. Keys that share a lease may lie anywhere in
// an export, so no lease can be forgotten. The zero value is empty. It is not safe for concurrent
// use.
//
// The first leases stay in memory, and the others go to a temporary file. The file is a series of
// hash tables, each twice as large as the one before. A lease is in the first table whose bucket
// had space for it, so no entry ever moves.
type leaseMap struct {
	memory map[kv.LeaseID]leaseNote
	file   *os.File
	noFile bool // the temporary directory is missing or full, as in some containers, so further leases stay in memory
	seed   maphash.Seed
	bucket [bucketBytes]byte
}

const (
	leasesInMemory = 100_000
	slotBytes      = 32 // the ID, which is 0 in a free slot, and the note
	bucketBytes    = 16 * slotBytes
	firstBuckets   = 1 << 16
)

func (m *leaseMap) get(id kv.LeaseID) (note leaseNote, found bool, err error) {
	note, found = m.memory[id]
	if found || m.file == nil {
		return note, found, nil
	}
	slot, _, err := m.find(id)
	if err != nil {
		return note, false, err
	}
	for i := range note {
		note[i] = int64(binary.LittleEndian.Uint64(slot[8+8*i:]))
	}
	return note, binary.LittleEndian.Uint64(slot) != 0, nil
}

func (m *leaseMap) put(id kv.LeaseID, note leaseNote) error {
	if m.memory == nil {
		m.memory = map[kv.LeaseID]leaseNote{}
	}
	if _, found := m.memory[id]; found || len(m.memory) < leasesInMemory || !m.openFile() {
		m.memory[id] = note
		return nil
	}
	slot, offset, err := m.find(id)
	if err != nil {
		return err
	}
	binary.LittleEndian.PutUint64(slot, uint64(id))
	for i, n := range note {
		binary.LittleEndian.PutUint64(slot[8+8*i:], uint64(n))
	}
	if _, err := m.file.WriteAt(slot, offset); err != nil {
		m.noFile = true
		m.memory[id] = note
	}
	return nil
}

// openFile creates the file at the first call, and reports whether it takes more leases.
func (m *leaseMap) openFile() bool {
	if m.file != nil || m.noFile {
		return !m.noFile
	}
	f, err := os.CreateTemp("", "replkv-leases-")
	if err != nil {
		m.noFile = true
		return false
	}
	os.Remove(f.Name()) // so that a killed process leaves nothing behind; on Windows, close removes it
	m.file = f
	m.seed = maphash.MakeSeed()
	return true
}

// find returns the slot that has id, or otherwise the free slot for it.
func (m *leaseMap) find(id kv.LeaseID) (slot []byte, offset int64, err error) {
	hash := maphash.Comparable(m.seed, id)
	for buckets := uint64(firstBuckets); ; buckets *= 2 {
		start := int64(buckets-firstBuckets+hash%buckets) * bucketBytes
		n, err := m.file.ReadAt(m.bucket[:], start)
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, 0, fmt.Errorf("read the list of leases from $TMPDIR: %w", err)
		}
		clear(m.bucket[n:])
		for i := 0; i < bucketBytes; i += slotBytes {
			if has := kv.LeaseID(binary.LittleEndian.Uint64(m.bucket[i:])); has == id || has == 0 {
				return m.bucket[i:][:slotBytes], start + int64(i), nil
			}
		}
	}
}

func (m *leaseMap) close() {
	if m.file != nil {
		m.file.Close()
		os.Remove(m.file.Name())
	}
}
