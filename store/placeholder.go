package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"runtime"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"github.com/replkv/replkv/kv"
	"github.com/replkv/replkv/store/disk"
	"github.com/replkv/replkv/store/internal/row"
)

const summaryMagic = "replkvO1"

// Outline returns a summary of the state, with what a member needs to vote and to append entries:
// its position, its configuration and its members. See OpenStandIn.
func (s *Store) Outline() []byte {
	st := s.State()
	config, index := s.Config()
	for ; index != st.ConfigIndex; config, index = s.Config() { // a new configuration is being published
		runtime.Gosched()
		st = s.State()
	}
	members := *s.members.Load() // at least as new as st, which is what Judge needs
	b := []byte(summaryMagic)
	add := func(key, value []byte) { b = row.AppendBytes(row.AppendBytes(b, key), value) }
	add(row.StateKey, st.append(nil))
	add(row.ConfigKey, config)
	for _, id := range slices.Sorted(maps.Keys(members)) {
		m := members[id]
		add(row.MemberKey(id), m.append(nil))
	}
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// OpenStandIn is like Open, for a directory whose state cannot be used. The store is a placeholder
// that knows only the summary from Outline, and refuses its state with why. The files in dir stay
// until Install or Replace succeeds.
func OpenStandIn(dir string, o Options, summary []byte, why error) (*Store, error) {
	o = o.withDefaults()
	s := newStore(disk.Resolve(o.FS, dir), o)
	if err := disk.MkdirAll(o.FS, s.dir); err != nil {
		return nil, fmt.Errorf("state: %w", err)
	}
	names, err := o.FS.List(s.dir)
	if err != nil {
		return nil, fmt.Errorf("state: %w", err)
	}
	for _, name := range names {
		s.adoptPartial(name)
	}
	// The engine is in memory, but has the newest name on disk, so that its successor overwrites
	// nothing.
	names = slices.DeleteFunc(names, func(n string) bool { return !strings.HasPrefix(n, enginePrefix) })
	name := slices.Max(append(names, enginePrefix+"000001"))
	memory := o
	memory.FS = disk.NewMem()
	eng, err := openDatabase(name, memory, false, s.failed)
	if err != nil {
		return nil, err
	}
	var c contents
	if err = writeSummary(eng.DB, summary); err == nil {
		c, err = s.load(eng)
	}
	if err != nil {
		return nil, errors.Join(err, eng.End())
	}
	eng.placeholder = true
	eng.damage.Store(&why)
	eng.refusal.Store(&why)
	s.adopt(eng, c)
	s.janitor = startJanitor(s)
	return s, nil
}

func writeSummary(db *pebble.DB, summary []byte) error {
	end := len(summary) - 4
	if end < len(summaryMagic) || string(summary[:len(summaryMagic)]) != summaryMagic ||
		crc32.Checksum(summary[:end], castagnoli) != binary.LittleEndian.Uint32(summary[end:]) {
		return fmt.Errorf("%w: the summary of the state is damaged", kv.ErrCorrupt)
	}
	for r := (row.Reader{Rest: summary[len(summaryMagic):end]}); len(r.Rest) > 0; {
		key, value := r.Bytes(), r.Bytes()
		if r.Short || len(key) == 0 {
			return fmt.Errorf("%w: the summary of the state has an invalid row", kv.ErrCorrupt)
		}
		if err := db.Set(key, value, pebble.NoSync); err != nil {
			return err
		}
	}
	return nil
}
