package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	iofs "io/fs"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
)

// The format of the floor file. See docs/internals/format.md ("Floor").
const (
	floorMagic        = "replkvF1"
	floorVersion      = 1
	floorSlotBytes    = 512  // disks usually write this much atomically; the checksum detects when they do not
	floorSlotDistance = 4096 // so that no sector contains parts of both slots
	floorFileBytes    = floorSlotDistance + floorSlotBytes
	floorHeadBytes    = 8 + 1 + 6*8 + 2
	maxFloorCandidate = floorSlotBytes - floorHeadBytes - crcBytes
)

// Floor is a small file outside the log that records what the member has promised. It reveals
// whether the log has silently lost its end: see [Guard.CheckFloor].
//
// Invariant: a write never overwrites the slot that holds the current state, so a torn write leaves
// that state intact.
type Floor struct {
	fs   disk.FS
	name string
	// intact is true if OpenFloor could read both slots. Otherwise, the damaged one may have held a newer state.
	intact bool

	mu struct { // protects the fields below; held across writes, which are sequential anyway
		sync.Mutex
		state FloorState
		seq   uint64   // sequence number of the slot that holds state; 0 if no slot does
		slot  int64    // slot that holds state
		file  vfs.File // nil until the first write
		err   error    // from the first failed write, which leaves the file in an unknown state
	}
}

// OpenFloor reads the floor file with the given name, and reports whether the file exists. If it
// does not exist, the first write creates it. If one slot is damaged, OpenFloor assumes that a
// write was torn, and uses the other slot. If the file is corrupt or too new, the error wraps
// kv.ErrCorrupt or kv.ErrFormatTooNew.
func OpenFloor(fs disk.FS, name string) (f *Floor, found bool, err error) {
	f = &Floor{fs: fs, name: name}
	b, err := disk.ReadFile(fs, name, 1<<20)
	if errors.Is(err, iofs.ErrNotExist) {
		return f, false, nil
	}
	if err != nil {
		return nil, false, fmt.Errorf("read floor file: %w", err)
	}
	f.intact = true
	for i := range int64(2) {
		state, seq, err := decodeFloorSlot(b, i)
		if errors.Is(err, kv.ErrFormatTooNew) {
			return nil, true, fmt.Errorf("floor file %s: %w", name, err)
		}
		f.intact = f.intact && err == nil
		if err == nil && seq > f.mu.seq {
			f.mu.state, f.mu.seq, f.mu.slot = state, seq, i
		}
	}
	if f.mu.seq == 0 {
		return nil, true, fmt.Errorf("floor file %s: %w: both slots are damaged", name, kv.ErrCorrupt)
	}
	return f, true, nil
}

// State returns the current state.
func (f *Floor) State() FloorState {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mu.state
}

// Write replaces the state, and returns once the new state is on stable storage. If Write fails,
// the contents of the file are unknown, and every later Write fails too.
func (f *Floor) Write(s FloorState) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.err != nil {
		return f.mu.err
	}
	s.Candidate = cutCandidate(s.Candidate)
	if err := f.writeLocked(s); err != nil {
		f.mu.err = fmt.Errorf("write floor file: %w", err)
		return f.mu.err
	}
	f.mu.state = s
	return nil
}

func (f *Floor) writeLocked(s FloorState) error {
	seq, slot := f.mu.seq+1, 1-f.mu.slot
	if seq == 0 { // overflow, which can only be caused by damage
		return fmt.Errorf("%w: the newest slot has invalid sequence number %d", kv.ErrCorrupt, f.mu.seq)
	}
	b := encodeFloorSlot(s, seq)
	if f.mu.seq == 0 {
		// WriteFile creates the file atomically: a file without an intact slot would count as damaged.
		if err := disk.WriteFile(f.fs, f.name, append(make([]byte, floorSlotDistance), b...)); err != nil {
			return err
		}
	}
	if f.mu.file == nil {
		file, err := f.fs.OpenReadWrite(f.name, vfs.WriteCategoryUnspecified)
		if err != nil {
			return err
		}
		f.mu.file = file
	}
	if f.mu.seq > 0 {
		if _, err := f.mu.file.WriteAt(b, slot*floorSlotDistance); err != nil {
			return err
		}
		if err := f.mu.file.SyncData(); err != nil {
			return err
		}
	}
	f.mu.seq, f.mu.slot = seq, slot
	return nil
}

// Close closes the file. A Guard closes the Floor that it was given.
func (f *Floor) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	file := f.mu.file
	f.mu.file = nil
	if f.mu.err == nil {
		f.mu.err = ErrClosed
	}
	if file == nil {
		return nil
	}
	return file.Close()
}

func encodeFloorSlot(s FloorState, seq uint64) []byte {
	b := append(make([]byte, 0, floorSlotBytes), floorMagic...)
	b = append(b, floorVersion)
	for _, v := range [...]uint64{seq, s.Term, s.VoteTerm, s.Index, s.IndexTerm, s.Applied} {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	b = binary.BigEndian.AppendUint16(b, uint16(len(s.Candidate)))
	b = append(b, s.Candidate...)
	b = b[:floorSlotBytes]
	binary.BigEndian.PutUint32(b[floorSlotBytes-crcBytes:], crc32.Checksum(b[:floorSlotBytes-crcBytes], castagnoli))
	return b
}

// decodeFloorSlot reads slot i (0 or 1) of a file. The magic number, version and checksum are at
// the same offsets in all versions.
func decodeFloorSlot(file []byte, i int64) (s FloorState, seq uint64, err error) {
	at := i * floorSlotDistance
	if int64(len(file)) < at+floorSlotBytes {
		return s, 0, fmt.Errorf("%w: floor slot: %w", kv.ErrCorrupt, io.ErrUnexpectedEOF)
	}
	b := file[at : at+floorSlotBytes]
	body := b[:floorSlotBytes-crcBytes]
	if binary.BigEndian.Uint32(b[len(body):]) != crc32.Checksum(body, castagnoli) || string(b[:8]) != floorMagic {
		return s, 0, fmt.Errorf("%w: floor slot: wrong magic number or checksum", kv.ErrCorrupt)
	}
	if b[8] > floorVersion {
		return s, 0, fmt.Errorf("%w: floor file has version %d, but this release supports only versions up to %d", kv.ErrFormatTooNew, b[8], floorVersion)
	}
	var v [6]uint64
	for i := range v {
		v[i] = binary.BigEndian.Uint64(b[9+8*i:])
	}
	n := int(binary.BigEndian.Uint16(b[floorHeadBytes-2:]))
	if b[8] == 0 || v[0] == 0 || n > maxFloorCandidate {
		return s, 0, fmt.Errorf("%w: invalid floor slot: version %d, sequence number %d, candidate of %d bytes", kv.ErrCorrupt, b[8], v[0], n)
	}
	return FloorState{Term: v[1], VoteTerm: v[2], Index: v[3], IndexTerm: v[4], Applied: v[5],
		Candidate: string(b[floorHeadBytes : floorHeadBytes+n])}, v[0], nil
}
